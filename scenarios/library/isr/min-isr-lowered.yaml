version: 1
title: a deposed leader commits nothing when it learns of a lower min.insync.replicas
description: |
  b1 is frozen with an uncommitted record, b2 takes over, and the minimum is lowered to 1. b1 then
  receives all these changes together. It must not apply the new minimum to its old ISR.
aliases: [H06-lowered]
rules: [H06, C06]
only: [simulated, real]
cluster:
  brokers: 3
  controllers: 1
topics:
  t:
    replicas: [[1, 2]]
    config: {min.insync.replicas: 2}
steps:
  - wait: {topic: t, leader: 1}
  - produce: {topic: t, acks: all, values: [a]}
  - cut: {name: partition, from: 2, plane: data}
  - produce: {topic: t, acks: all, values: [b], pending: true, timeout_ms: 60000, error: NOT_LEADER_OR_FOLLOWER}
  - wait: {topic: t, isr: [1], elr: [2]}
  - wait: {topic: t, node: 1, own_isr: [1]}
  - freeze: 1
  - wait: {topic: t, leader: 2}
  - set-config: {topic: t, config: {min.insync.replicas: 1}}
  - sleep: 500
  - produce: {topic: t, acks: all, values: [c], offset: 1}
  - thaw: 1
  - await-produce
  - release: {name: partition}
  - wait: {topic: t, isr: [1, 2]}
  - consume: {topic: t, values: [a, c]}
