version: 1
title: A record goes to another member when its acquisition lock expires
description: |
  A member holds a record for share.record.lock.duration.ms. After that the record is delivered
  again with a higher delivery count, and the first member's acknowledgement fails. A record whose
  last permitted delivery expires is archived, although nobody has accepted it. Origin: KIP-932.
rules: [W01]
cluster:
  brokers: 3
  config:
    share.coordinator.state.topic.num.partitions: 1
    group.share.min.record.lock.duration.ms: 1s
topics:
  t:
    replicas: [[1, 2, 3]]
    config: {min.insync.replicas: 2}
steps:
  - set-group-config:
      group: workers
      config:
        share.auto.offset.reset: earliest
        share.record.lock.duration.ms: 3s
        share.delivery.count.limit: 2
  - produce: {topic: t, acks: all, values: [slow]}
  - share-fetch:
      {topic: t, group: workers, consumer: A, max_wait_ms: 10s, values: [slow],
       delivery_counts: [1]}
  - share-fetch:
      {topic: t, group: workers, consumer: B, max_wait_ms: 10s, values: [slow],
       delivery_counts: [2]}
    note: the fetch waits until A's lock expires
  - share-acknowledge:
      {topic: t, group: workers, consumer: A, offsets: [0], error: INVALID_RECORD_STATE}
    note: A has finished too late
  - sleep: 4s
  - produce: {topic: t, acks: all, values: [next]}
  - share-fetch:
      {topic: t, group: workers, consumer: A, max_wait_ms: 10s, values: [next],
       delivery_counts: [1]}
    note: B's lock has expired too, so the first record is archived and never delivered again
