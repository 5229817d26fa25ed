version: 1
title: a leader that restarts immediately still loses leadership
description: |
  A leader crashes and restarts before its session expires. It must still register again and give up
  leadership, because the new incarnation may have lost data. Origin: KIP-631.
aliases: [C02-again]
rules: [C02, C01, H11]
cluster:
  brokers: 3
topics:
  t:
    replicas: [[1, 2, 3]]
steps:
  - wait: {topic: t, leader: 1}
  - produce: {topic: t, acks: all, values: [a0, a1]}
  - kill: 1
  - start: 1
  - wait: {topic: t, leader: 2}
  - wait: {topic: t, isr: [1, 2, 3]}
  - expect: {topic: t, leader: 2, leader_epoch: 1}
    note: b2 is the leader in the next epoch
  - expect: {topic: t, node: 1, values: [a0, a1], log_end: 2, timeout_ms: 0}
    note: b1 still has its records
