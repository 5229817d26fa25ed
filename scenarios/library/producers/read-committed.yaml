version: 1
title: read_committed stops at the last stable offset, including after a failover
description: |
  read_committed consumers stop at the last stable offset, where the first open transaction begins,
  and receive a list of the aborted transactions below it. Every replica derives both from its log,
  so a new leader returns the same. Origin: KIP-98.
aliases: [X03]
rules: [X03, X05, C04]
cluster:
  brokers: 3
topics:
  t:
    replicas: [[1, 2, 3]]
    config: {min.insync.replicas: 2}
steps:
  - wait: {topic: t, leader: 1}
  - produce: {topic: t, acks: all, values: [plain]}
  - produce: {topic: t, values: [a], transaction: first}
  - produce: {topic: t, values: [b], transaction: second}
  - produce: {topic: t, acks: all, values: [after]}
  - consume: {topic: t, read_committed: true, last_stable_offset: 1, aborted: [], values: [plain]}
    note: the consumer stops at the first open transaction
  - abort: {transaction: first}
  - wait: {topic: t, last_stable_offset: 2}
  - consume: {topic: t, read_committed: true, last_stable_offset: 2, aborted: [1], values: [plain]}
    note: the consumer skips the aborted transaction and stops at the open one
  - wait: {topic: t, node: 2, high_watermark: 5}
  - wait: {topic: t, node: 3, high_watermark: 5}
  - kill: 1
  - wait: {topic: t, leader: 2}
  - consume: {topic: t, read_committed: true, last_stable_offset: 2, aborted: [1], values: [plain]}
    note: the new leader returns the same result
  - commit: {transaction: second}
  - wait: {topic: t, last_stable_offset: 6}
  - consume:
      {topic: t, read_committed: true, last_stable_offset: 6, aborted: [1],
       values: [plain, b, after]}
    note: the consumer reads everything except the aborted record
  - consume: {topic: t, values: [plain, a, b, after]}
    note: a read_uncommitted consumer also reads the aborted record
