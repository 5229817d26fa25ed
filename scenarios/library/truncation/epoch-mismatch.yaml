version: 1
title: a follower fetch with a mismatched leader epoch changes nothing
description: |
  A follower's leader epoch may be ahead of or behind that of the broker it fetches from. Either
  way, the fetch fails without truncating or appending, and the error shows which side is stale.
  Origin: KIP-320.

  b2 is partitioned from the controllers, so it still considers itself the leader.
aliases: [T09]
rules: [T09, E01, C01]
only: [simulated, real]
cluster:
  brokers: 3
topics:
  t:
    replicas: [[2, 3, 1]]
steps:
  - wait: {topic: t, leader: 2}
  - produce: {topic: t, acks: all, values: [m0]}
  - expect: {topic: t, node: 2, role: leader, own_isr: [1, 2, 3], high_watermark: 1, log_end: 1}
    as: old
  - cut: {from: 2, plane: control}
  - wait: {topic: t, leader: 3}
  - expect: {topic: t, leader_epoch: $old.leader_epoch+1}
    note: b3 is the leader in the next epoch
  - consume:
      topic: t
      node: 2
      replica: 1
      offset: 1
      leader_epoch: $old.leader_epoch+1
      error: UNKNOWN_LEADER_EPOCH
    note: b2 does not know the new epoch
  - consume:
      topic: t
      node: 3
      replica: 1
      offset: 1
      leader_epoch: $old.leader_epoch
      error: FENCED_LEADER_EPOCH
    note: b3 fences the old epoch
  - expect:
      topic: t
      node: 2
      role: leader
      own_isr: [1, 2, 3]
      leader_epoch: $old.leader_epoch
      high_watermark: 1
      log_end: 1
    note: b2's replica is unchanged
  - heal
  - wait: {topic: t, isr: [1, 2, 3]}
  - consume: {topic: t, high_watermark: 1, values: [m0]}
    note: no records are lost
