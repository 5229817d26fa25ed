version: 1
title: a stale high watermark checkpoint loses no records on restart
description: |
  The high watermark is checkpointed periodically, so it is stale after a crash. A leader that is
  the only ISR member advances it to the log end offset immediately, and truncates nothing.
aliases: [H12]
rules: [H12, T01, T12, C04]
cluster:
  brokers: 3
topics:
  t:
    replicas: [[3]]
steps:
  - wait: {topic: t, leader: 3}
  - produce: {topic: t, acks: all, values: [a0, a1, a2, a3]}
  - sleep: 1500
    note: wait for a checkpoint, so that only the next batch is beyond it
  - produce: {topic: t, acks: all, values: [b0, b1, b2, b3]}
  - mark
  - kill: 3
  - wait: {topic: t, leader: none}
  - start: 3
  - wait: {topic: t, leader: 3}
  - expect-events: {node: 3, kinds: [LogRecovered], events: [recover LEO 8 HW 4]}
    note: recovery finds eight records and a checkpointed high watermark of 4
    only: [simulated]
  - expect: {topic: t, node: 3, high_watermark: 8, log_end: 8, timeout_ms: 0}
    note: b3 commits all eight records on becoming leader
  - consume: {topic: t, values: [a0, a1, a2, a3, b0, b1, b2, b3]}
    note: a consumer reads all eight records
