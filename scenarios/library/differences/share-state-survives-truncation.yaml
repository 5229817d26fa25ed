version: 1
title: an unclean election reuses an offset that a share group has acknowledged
description: |
  A share group accepts the record at offset 1, and an unclean election then loses that record. The
  new leader commits another at the same offset. Kafka keeps the group's state, and never delivers
  the new record. Highwater discards the state above the truncation point.
rules: [W05]
variants:
  - {name: highwater, rules: highwater}
  - {name: kafka, rules: kafka}
cluster:
  brokers: 3
  controllers: 1
  config: {share.coordinator.state.topic.num.partitions: 1}
topics:
  t:
    replicas: [[1, 2]]
    config: {min.insync.replicas: 1}
steps:
  - set-group-config: {group: workers, config: {share.auto.offset.reset: earliest}}
  - produce: {topic: t, acks: all, values: [a]}
  - share-fetch: {topic: t, group: workers, consumer: A, max_wait_ms: 10s, values: [a]}
  - share-acknowledge: {topic: t, group: workers, consumer: A, offsets: [0]}
  - move-coordinator: {group: workers, topic: t, to: 3}
    note: the share coordinator moves to b3, which stays up
  - stop: 2
  - wait: {topic: t, isr: [1]}
  - produce: {topic: t, acks: all, values: [old], offset: 1}
  - share-fetch: {topic: t, group: workers, consumer: A, max_wait_ms: 10s, values: [old]}
  - share-acknowledge: {topic: t, group: workers, consumer: A, offsets: [1]}
  - stop: 1
  - wait: {topic: t, leader: none}
  - start: 2
  - wait: {live: [2, 3]}
  - elect: {topic: t, unclean: true}
  - wait: {topic: t, leader: 2}
  - start: 1
  - wait: {topic: t, isr: [1, 2]}
  - wait: {topic: __share_group_state, isr: [1, 2, 3]}
  - produce: {topic: t, acks: all, values: [new], offset: 1}
  - produce: {topic: t, acks: all, values: [next]}
  - expect: {topic: t, values: [a, new, next], lost: [old]}
    note: the election has lost the same record under both rules
  - share-fetch: {topic: t, group: workers, consumer: A, max_wait_ms: 10s, values: [new, next]}
    variants: [highwater]
    note: the group gets the new record at offset 1
  - share-fetch: {topic: t, group: workers, consumer: A, max_wait_ms: 10s, values: [next]}
    variants: [kafka]
    note: offset 1 still counts as accepted, so the group skips a committed record
