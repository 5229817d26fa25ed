version: 1
title: the leader changes before a share group's first acknowledgement
description: |
  A share group starts at the latest offset, which is 0. Kafka stores that only with the first
  acknowledgement, so a new leader applies share.auto.offset.reset again, and skips the records
  produced since. Highwater stores the start offset before the first delivery.
rules: [W03]
variants:
  - {name: highwater, rules: highwater}
  - {name: kafka, rules: kafka}
cluster:
  brokers: 3
  config: {share.coordinator.state.topic.num.partitions: 1}
topics:
  t:
    replicas: [[1, 2, 3]]
    config: {min.insync.replicas: 2}
steps:
  - set-group-config:
      group: workers
      config: {share.auto.offset.reset: latest, share.record.lock.duration.ms: 60s}
  - share-fetch: {topic: t, group: workers, consumer: A, max_wait_ms: 5s, values: []}
    note: the group starts at offset 0
  - produce: {topic: t, acks: all, values: [a]}
  - share-fetch: {topic: t, group: workers, consumer: A, max_wait_ms: 10s, values: [a]}
    note: A acquires a, and does not acknowledge it
  - produce: {topic: t, acks: all, values: [b]}
  - move-leader: {topic: t, to: 2}
  - wait: {topic: t, node: 2, high_watermark: 2}
  - share-fetch: {topic: t, group: workers, consumer: A, max_wait_ms: 10s, values: [a, b]}
    variants: [highwater]
    note: the new leader starts at the stored offset
  - share-fetch: {topic: t, group: workers, consumer: A, max_wait_ms: 5s, values: []}
    variants: [kafka]
    note: the new leader starts at offset 2, so b is never delivered
  - produce: {topic: t, acks: all, values: [c]}
  - share-fetch: {topic: t, group: workers, consumer: A, max_wait_ms: 10s, values: [c]}
  - expect: {topic: t, values: [a, b, c]}
    note: the log has every record
