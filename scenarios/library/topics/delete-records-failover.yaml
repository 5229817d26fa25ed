version: 1
title: deleted records do not reappear after a leader change
description: |
  Records are deleted while one replica is down, and then the leader crashes. The new leader has the
  same log start offset, and the returning replica adopts it. Origin: KIP-107.
aliases: [I02-failover]
rules: [I02, C04, F03]
cluster:
  brokers: 5
topics:
  t:
    replicas: [[1, 2, 3]]
    config: {min.insync.replicas: 1}
steps:
  - wait: {topic: t, leader: 1}
  - produce: {topic: t, acks: all, values: [a0, a1, a2, a3, a4]}
  - produce: {topic: t, acks: all, values: [b0, b1, b2, b3, b4]}
  - wait: {topic: t, node: 3, log_end: 10}
  - kill: 3
  - wait: {topic: t, isr: [1, 2]}
  - delete-records: {topic: t, before: 7, log_start: 7}
    note: DeleteRecords does not wait for an offline replica
  - kill: 1
  - wait: {topic: t, leader: 2}
  - list-offsets: {topic: t, at: earliest, offset: 7}
    note: the new leader has the same log start offset
  - consume: {topic: t, offset: 6, error: OFFSET_OUT_OF_RANGE}
    note: earlier offsets are out of range
  - start: 3
  - wait: {topic: t, isr: [2, 3]}
  - consume: {topic: t, node: 3, offset: 6, error: OFFSET_OUT_OF_RANGE}
    note: b3 has adopted the log start offset
  - consume: {topic: t, node: 3, offset: 7, values: [b2, b3, b4]}
    note: b3 serves the remaining records
