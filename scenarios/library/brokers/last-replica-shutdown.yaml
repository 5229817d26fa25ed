version: 1
title: the last in-sync replica stays eligible and is re-elected after a restart
description: |
  When the only in-sync replica shuts down, the partition has no leader and an empty ISR, and the
  replica becomes an eligible leader replica (ELR). It is re-elected when it returns. Each of the
  two changes bumps the leader epoch, and no records are lost.
aliases: [C03-alone]
rules: [C03, C06, H12, E01]
cluster:
  brokers: 3
topics:
  t:
    replicas: [[3]]
steps:
  - wait: {topic: t, leader: 3}
  - produce: {topic: t, acks: all, values: [a0, a1, a2]}
  - stop: 3
  - wait: {topic: t, leader: none}
  - expect: {topic: t, leader_epoch: 1, isr: []}
    note: the leader epoch is bumped and the ISR is empty
  - wait: {topic: t, elr: [3], last_known: [3]}
  - start: 3
  - wait: {topic: t, leader: 3}
  - expect: {topic: t, leader_epoch: 2}
    note: b3 is the leader in the next epoch
  - consume: {topic: t, values: [a0, a1, a2]}
    note: no records are lost
