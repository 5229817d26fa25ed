version: 1
title: Group members share partitions and resume from committed offsets
cluster: {preset: fast}
topics:
  t: {replicas: [[1, 2], [1, 2]]}
steps:
  - produce: {topic: t, values: [a]}
  - produce: {topic: t, partition: 1, values: [b]}
  - join-group: {topic: t, group: g, consumer: A}
  - poll: {topic: t, consumer: A, values: [a, b]}
  - commit-offsets: {topic: t, consumer: A}
  - produce: {topic: t, values: [c]}
  - produce: {topic: t, partition: 1, values: [d]}
  - poll: {topic: t, consumer: A, values: [c, d]}
  - join-group: {topic: t, group: g, consumer: B}
  - poll: {topic: t, consumer: A, values: [c]}
  - poll: {topic: t, consumer: B, values: [d]}
  - expire-member: {group: g, client_id: A}
  - join-group: {topic: t, group: g, consumer: B}
  - poll: {topic: t, consumer: B, values: [c, d]}
  - commit-offsets: {topic: t, consumer: A, error: UNKNOWN_MEMBER_ID}
  - expect: {topic: t, group: g, committed: 1}
  - commit-offsets: {topic: t, consumer: B}
  - expect: {topic: t, group: g, committed: 2}
