version: 1
title: Records in flight are delivered again when the leader changes
description: |
  The share coordinator stores acknowledgements, but acquisitions exist only in the leader's
  memory. A new leader therefore delivers every record that was not acknowledged, although its
  holder is still working on it and its lock has not expired. The delivery count does not show the
  earlier delivery. Origin: KIP-932.
rules: [W01, W02]
cluster:
  brokers: 3
  config: {share.coordinator.state.topic.num.partitions: 1}
topics:
  t:
    replicas: [[1, 2, 3]]
    config: {min.insync.replicas: 2}
steps:
  - set-group-config: {group: workers, config: {share.auto.offset.reset: earliest}}
  - produce: {topic: t, acks: all, values: [a, b, c]}
  - share-fetch:
      {topic: t, group: workers, consumer: A, max_wait_ms: 10s, values: [a, b, c],
       delivery_counts: [1, 1, 1]}
  - share-acknowledge: {topic: t, group: workers, consumer: A, offsets: [0]}
    note: A accepts a, and keeps working on b and c
  - share-fetch: {topic: t, group: workers, consumer: B, values: []}
    note: B gets nothing while A holds the records
  - move-leader: {topic: t, to: 2}
  - share-fetch:
      {topic: t, group: workers, consumer: B, max_wait_ms: 10s, values: [b, c],
       delivery_counts: [1, 1]}
    note: the new leader delivers b and c as if for the first time, but not the accepted record
  - share-acknowledge:
      {topic: t, group: workers, consumer: A, offsets: [1, 2], error: UNKNOWN_TOPIC_OR_PARTITION}
    note: A has processed b and c too, but the old leader no longer has the share partition
  - share-acknowledge: {topic: t, group: workers, consumer: B, offsets: [1, 2]}
  - move-coordinator: {group: workers, topic: t}
  - move-leader: {topic: t, to: 3}
  - produce: {topic: t, acks: all, values: [d]}
  - share-fetch: {topic: t, group: workers, consumer: A, max_wait_ms: 10s, values: [d]}
    note: accepted records stay accepted under a new leader and a new share coordinator
