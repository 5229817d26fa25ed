version: 1
title: a lagging follower serves records up to its own high watermark
description: |
  A lagging follower serves consumers up to its own high watermark. A fetch at its log end is empty,
  and one beyond it is out of range. The consumer must check with the leader before it resets its
  position. Origin: KIP-392.

  b3 lags because it is partitioned from the other brokers.
aliases: [K02]
rules: [K02, F03, E01]
only: [simulated, real]
cluster:
  brokers: 3
topics:
  t:
    replicas: [[1, 2, 3]]
    config: {min.insync.replicas: 1}
steps:
  - wait: {topic: t, leader: 1}
  - produce: {topic: t, acks: all, values: [a0, a1]}
  - wait: {topic: t, node: 3, high_watermark: 2}
  - cut: {from: 3, plane: data}
  - produce: {topic: t, acks: 1, values: [b0, b1, b2]}
  - hold: {name: metadata, message: metadata-stream, to: 1}
    note: let b1 learn of the smaller ISR from the AlterPartition response alone
    only: [simulated]
  - wait: {topic: t, isr: [1, 2]}
  - wait: {topic: t, node: 1, high_watermark: 5}
  - release: {name: metadata}
    only: [simulated]
  - consume: {topic: t, node: 3, values: [a0, a1], high_watermark: 2}
    note: b3 serves the records that it has, and reports its own high watermark
  - consume: {topic: t, node: 3, offset: 2, leader_epoch: 0, values: []}
    note: a fetch at b3's log end is empty
  - consume: {topic: t, node: 3, offset: 4, leader_epoch: 0, error: OFFSET_OUT_OF_RANGE}
    note: a fetch beyond b3's log end is out of range
  - epoch-end: {topic: t, epoch: 0, leader_epoch: 0, found: {epoch: 0, end_offset: 5}}
    note: the leader confirms that the offset is within the epoch
  - consume: {topic: t, offset: 4, leader_epoch: 0, values: [b2]}
    note: the leader serves the record
  - heal
  - wait: {topic: t, isr: [1, 2, 3]}
  - wait: {topic: t, node: 3, high_watermark: 5}
  - consume: {topic: t, node: 3, offset: 4, leader_epoch: 0, values: [b2]}
    note: b3 serves the record after catching up
