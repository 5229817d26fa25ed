version: 1
title: Requests, their expected responses, and event assertions
topics:
  t: {replicas: [[1, 2], [2, 1]]}
  gone: {replicas: [[3]]}
steps:
  - produce: {topic: gone, values: [x]}
  - delete-topic: {topic: gone}
  - produce: {topic: t, values: [a, b]}
  - mark
  - produce: {topic: t, partition: 1, values: [p], offset: 0, pending: true}
  - produce: {topic: t, values: [c]}
  - await-produce
  - expect-events: {node: 2, kinds: [AppendedAsLeader], events: ["t-1: append [0,1)"]}
  - consume: {topic: t, offset: 1, values: [b, c], high_watermark: 3, log_start: 0}
  - consume: {topic: t, offset: 9, last_epoch: 0, diverging: {epoch: 0, end_offset: 3}}
  - consume: {topic: t, leader_epoch: 5, error: UNKNOWN_LEADER_EPOCH}
  - list-offsets: {topic: t, at: latest, offset: 3}
  - list-offsets: {topic: t, at: 1, offset: 0}
  - epoch-end: {topic: t, epoch: 0, found: {epoch: 0, end_offset: 3}}
  - elect: {topic: t, error: ELECTION_NOT_NEEDED}
  - delete-records: {topic: t, before: 2, log_start: 2}
  - consume: {topic: t, values: [c]}
  - reassign: {topic: t, replicas: [1, 3]}
  - wait: {topic: t, node: 2, has_log: false}
  - expect: {topic: t, partition: 1, elr: [], last_known: [], metadata_brokers: [1, 2, 3]}
