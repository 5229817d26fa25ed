version: 1
title: a pending ISR change is retried after a controller failover
description: |
  The active controller crashes while an AlterPartition request is in flight. The leader cannot know
  the outcome, so its high watermark waits for both the old and the proposed ISR until a retry to
  the next controller succeeds. Origin: KIP-497.

  b1 is first fenced and rejoins, so it makes the request in a later leader epoch. The request is
  held until the controller, which has no replica, has crashed.
aliases: [Q07]
rules: [Q07, H03, H04, H13]
only: [simulated]
cluster:
  brokers: 5
topics:
  t:
    replicas: [[1, 2, 3]]
    config: {min.insync.replicas: 1}
steps:
  - wait: {topic: t, leader: 1}
  - produce: {topic: t, acks: all, values: [m0]}
  # A backend that cannot hold heartbeats skips the steps that have `only`.
  - hold: {name: heartbeats, message: BrokerHeartbeat, from: 1}
    only: [simulated]
  - wait: {topic: t, leader: 2}
    only: [simulated]
  - wait: {topic: t, node: 1, role: follower}
    only: [simulated]
  - sleep: 1000
    only: [simulated]
  - expect: {topic: t, isr: [2, 3], live: [2, 3, 4, 5]}
    note: b1 has caught up, but stays out of the ISR while it is fenced
    only: [simulated]
  - release: {name: heartbeats}
    only: [simulated]
  - wait: {topic: t, isr: [1, 2, 3]}
    only: [simulated]
  - elect: {topic: t}
    only: [simulated]
  - campaign: 4
    as: old
  - wait: {topic: t, leader: 1, isr: [1, 2, 3]}
  - cut: {from: 3, plane: data}
  - produce: {topic: t, acks: 1, values: [m1]}
  - hold: {name: proposal, message: AlterPartition, from: 1}
  - wait: {fault: proposal, hits: 1}
  - kill: 4
  - release: {name: proposal, lost: true}
  - expect: {topic: t, node: 1, high_watermark: 1}
    note: m1 is not committed while b3 may still be in the ISR
  - wait: {min_controller_epoch: $old.controller_epoch+1}
    note: another controller is active in a later epoch
  - wait: {topic: t, isr: [1, 2]}
  - wait: {topic: t, node: 1, high_watermark: 2}
  - heal
  - wait: {topic: t, isr: [1, 2, 3]}
  - consume: {topic: t, high_watermark: 2, values: [m0, m1]}
    note: no records are lost
