version: 1
title: replication restores the records and leader epochs lost in a power failure
description: |
  After a power loss, the leader epoch checkpoint may list epochs whose records were never flushed.
  Recovery drops the epochs that start beyond the log end, and replication restores them with the
  records. Origin: KAFKA-16541.
aliases: [T12]
rules: [T12, T05, E02, H12]
only: [simulated, real]
cluster:
  brokers: 3
topics:
  t:
    replicas: [[1, 2, 3]]
    config: {min.insync.replicas: 2}
steps:
  - wait: {topic: t, leader: 1}
  - produce: {topic: t, acks: all, values: [a0, a1, a2, a3]}
  - kill: 1
  - wait: {topic: t, leader: 2}
  - produce: {topic: t, acks: all, values: [b0, b1, b2, b3]}
  - start: 1
  - wait: {topic: t, isr: [1, 2, 3]}
  - elect: {topic: t}
  - wait: {topic: t, leader: 1}
  - produce: {topic: t, acks: all, values: [c0, c1, c2, c3]}
  - expect: {topic: t, leader_epoch: 2}
    note: the log is e0[0,4) e1[4,8) e2[8,12)
  - power-loss: 1
  - wait: {topic: t, leader: 2}
  - start: 1
  - wait: {topic: t, isr: [1, 2, 3]}
  - elect: {topic: t}
  - wait: {topic: t, leader: 1}
  - produce: {topic: t, acks: all, values: [d]}
  - epoch-end: {topic: t, epoch: 0, leader_epoch: 4, found: {epoch: 0, end_offset: 4}}
    note: b1 returns the correct end offset for e0
  - epoch-end: {topic: t, epoch: 1, leader_epoch: 4, found: {epoch: 1, end_offset: 8}}
    note: b1 returns the correct end offset for e1
  - epoch-end: {topic: t, epoch: 2, leader_epoch: 4, found: {epoch: 2, end_offset: 12}}
    note: b1 returns the correct end offset for e2
  - epoch-end: {topic: t, epoch: 4, leader_epoch: 4, found: {epoch: 4, end_offset: 13}}
    note: b1 returns the correct end offset for the current epoch
  - consume: {topic: t, offset: 12, last_epoch: 2, leader_epoch: 4}
    note: a fetch at the end of e2 does not diverge
  - consume:
      topic: t
      offset: 13
      last_epoch: 2
      leader_epoch: 4
      diverging: {epoch: 2, end_offset: 12}
    note: a fetch beyond the end of e2 diverges
  - expect:
      topic: t
      node: 1
      values: [a0, a1, a2, a3, b0, b1, b2, b3, c0, c1, c2, c3, d]
      log_end: 13
    note: b1 has every record again
