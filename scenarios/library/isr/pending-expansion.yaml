version: 1
title: the high watermark waits for a follower as soon as it is proposed for the ISR
description: |
  Once a leader proposes adding a follower to the ISR, the controller may accept and even elect that
  follower at any time. The high watermark therefore waits for it from the moment of the proposal
  (the maximal ISR). Origin: KIP-497.

  The scenario holds the AlterPartition request to observe the pending state. The long lag time
  keeps b3 in the ISR while its fetches are held, even on a busy machine.
aliases: [H03]
rules: [H03, H13]
only: [simulated, real]
cluster:
  brokers: 3
  config: {replica.lag.time.max.ms: 8000}
topics:
  t:
    replicas: [[1, 2, 3]]
    config: {min.insync.replicas: 1}
steps:
  - wait: {topic: t, leader: 1}
  - produce: {topic: t, acks: all, values: [a0, a1]}
  - cut: {name: partition, from: 3, plane: data}
  - produce: {topic: t, acks: 1, values: [b]}
  - wait: {topic: t, isr: [1, 2]}
  - wait: {topic: t, node: 1, high_watermark: 3}
  - hold: {name: proposal, message: AlterPartition, from: 1}
  - release: {name: partition}
  - wait: {fault: proposal, hits: 1}
  - hold: {name: fetches, message: Fetch, from: 3, to: 1}
  - sleep: 400
    note: let b3's in-flight fetch complete
  - produce: {topic: t, acks: 1, values: [c0, c1]}
  - wait: {topic: t, node: 2, log_end: 5}
  - sleep: 100
  - expect: {topic: t, node: 1, high_watermark: 3}
    note: both ISR members have the records, but the high watermark waits for b3
  - release: {name: proposal}
  - wait: {topic: t, isr: [1, 2, 3]}
  - expect: {topic: t, node: 1, high_watermark: 3}
    note: the high watermark still waits for b3
  - release: {name: fetches}
  - wait: {topic: t, node: 1, high_watermark: 5}
