version: 1
title: a consumer detects log truncation after an unclean election
description: |
  A consumer has read ten records when an unclean election replaces the last four. It can detect the
  truncation through OffsetForLeaderEpoch or through the diverging epoch in a fetch response. A
  consumer that sends no epoch only gets `OFFSET_OUT_OF_RANGE`. Origin: KIP-320.
aliases: [E03]
rules: [E03, E02, T05, C05]
cluster:
  brokers: 5
  config: {unclean.leader.election.enable: true}
topics:
  t:
    replicas: [[4, 5]]
    config: {unclean.leader.election.enable: true, min.insync.replicas: 1}
steps:
  - wait: {topic: t, leader: 4}
  - produce: {topic: t, acks: all, values: [a0, a1, a2, a3, a4, a5]}
  - wait: {topic: t, node: 5, log_end: 6}
  - kill: 5
  - wait: {topic: t, isr: [4]}
  - produce: {topic: t, acks: 1, values: [b0, b1, b2, b3]}
  - wait: {topic: t, node: 4, high_watermark: 10}
  - consume: {topic: t, values: [a0, a1, a2, a3, a4, a5, b0, b1, b2, b3]}
    note: a consumer reads ten records
  - kill: 4
  - wait: {topic: t, leader: none}
  - start: 5
  - wait: {topic: t, leader: 5}
  - produce: {topic: t, acks: 1, values: [c0, c1, c2]}
  - epoch-end: {topic: t, epoch: 0, leader_epoch: 2, found: {epoch: 0, end_offset: 6}}
    note: the consumer's epoch ends at offset 6 on the new leader
  - consume:
      topic: t
      offset: 10
      last_epoch: 0
      leader_epoch: 2
      diverging: {epoch: 0, end_offset: 6}
    note: Fetch reports the same divergence, without an error
  - consume: {topic: t, offset: 10, leader_epoch: 2, error: OFFSET_OUT_OF_RANGE}
    note: without a last fetched epoch, the offset is out of range
  - consume: {topic: t, offset: 6, last_epoch: 0, leader_epoch: 2, values: [c0, c1, c2]}
    note: from offset 6, the consumer reads the new leader's records
