version: 1
title: a follower behind the leader's log start offset resets its log
description: |
  A returning follower's fetch offset is below the leader's log start offset. It discards its log
  and restarts at that offset. Because the offset is in the middle of a batch, the first batch it
  receives begins below the log start. Origin: KAFKA-6975.
aliases: [T11]
rules: [T11, I02, F05]
cluster:
  brokers: 3
topics:
  t:
    replicas: [[1, 2]]
    config: {min.insync.replicas: 1}
steps:
  - wait: {topic: t, leader: 1}
  - produce: {topic: t, acks: all, values: [a0, a1, a2, a3, a4]}
  - kill: 2
  - wait: {topic: t, isr: [1]}
  - produce: {topic: t, acks: 1, values: [b0, b1, b2, b3, b4]}
  - produce: {topic: t, acks: 1, values: [c0, c1, c2, c3, c4, c5, c6, c7, c8, c9]}
  - wait: {topic: t, node: 1, high_watermark: 20}
  - delete-records: {topic: t, before: 15, log_start: 15}
    note: the log start offset is in the middle of a batch
  - consume: {topic: t, offset: 5, error: OFFSET_OUT_OF_RANGE}
    note: b2's next offset has been deleted
  - mark
  - start: 2
  - wait: {topic: t, isr: [1, 2]}
  - wait: {topic: t, node: 2, high_watermark: 20}
  - expect-events: {node: 2, kinds: [TruncatedFully], events: [reset log to offset 15]}
    note: b2 discards its log and restarts at the log start offset
    only: [simulated]
  - consume: {topic: t, node: 2, offset: 15, log_start: 15, values: [c5, c6, c7, c8, c9]}
    note: b2 serves the remaining records from the log start offset
