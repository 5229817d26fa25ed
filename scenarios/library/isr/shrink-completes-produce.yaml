version: 1
title: an ISR shrink completes a pending acks=all write
description: |
  An acks=all write waits for a crashed follower. The ISR shrink itself must advance the high
  watermark and complete the write, because no further fetch or produce request arrives to do so.
  Origin: KAFKA-13091.
aliases: [H04]
rules: [H04, H03, C01]
cluster:
  brokers: 5
topics:
  t:
    replicas: [[4, 5]]
    config: {min.insync.replicas: 1}
steps:
  - wait: {topic: t, leader: 4}
  - produce: {topic: t, acks: all, values: [m0]}
  - kill: 5
  - produce: {topic: t, acks: all, values: [m1], offset: 1, pending: true}
  - wait: {topic: t, node: 4, log_end: 2}
    only: [simulated]
  - expect: {topic: t, node: 4, high_watermark: 1}
    note: m1 is not committed while b5 is still in the ISR
    only: [simulated]
  - await-produce:
    note: m1 is acknowledged at its original offset
  - wait: {topic: t, isr: [4]}
  - consume: {topic: t, values: [m0, m1]}
    note: a consumer reads the committed records
