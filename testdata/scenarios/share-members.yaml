version: 1
title: A released record goes to another member of the share group
cluster: {preset: fast}
topics:
  t: {replicas: [[1, 2], [1, 2]]}
steps:
  - set-group-config: {group: g, config: {share.auto.offset.reset: earliest}}
  - produce: {topic: t, partition: 1, values: [a, b]}
  - share-fetch:
      {topic: t, partition: 1, group: g, consumer: A, max_records: 1, max_wait_ms: 10s, values: [a]}
  - share-acknowledge:
      {topic: t, partition: 1, group: g, consumer: A, offsets: [0], acknowledge_type: release}
  - move-coordinator: {group: g, topic: t, partition: 1}
  - share-fetch:
      {topic: t, partition: 1, group: g, consumer: B, max_wait_ms: 10s, values: [a, b],
       delivery_counts: [2, 1]}
  - share-acknowledge: {topic: t, partition: 1, group: g, consumer: B, offsets: [0, 1]}
  - wait: {topic: t, group: g, lag: 0}
  - kill: share-coordinator:t:1:g
