version: 1
title: without unclean election, a partition stays offline until an in-sync replica returns
description: |
  The only in-sync replica is down, and the live replica lacks a record. With unclean leader
  election disabled, the partition stays offline until the in-sync replica returns, and no records
  are lost.
aliases: [C05]
rules: [C05, C03, C04, C06]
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
  - wait: {topic: t, isr: [4]}
  - produce: {topic: t, acks: all, values: [m1]}
  - kill: 4
  - wait: {topic: t, leader: none}
  - start: 5
  - wait: {topic: t, node: 5, log_end: 1}
  - sleep: 4000
  - expect: {topic: t, leader: none, isr: []}
    note: b5 is running but is not elected
  - produce: {topic: t, acks: all, values: [refused], node: 5, error: NOT_LEADER_OR_FOLLOWER}
    note: produce requests are rejected
  - start: 4
  - wait: {topic: t, leader: 4}
  - wait: {topic: t, isr: [4, 5]}
  - consume: {topic: t, values: [m0, m1]}
    note: no records are lost
