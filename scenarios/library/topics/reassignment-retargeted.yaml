version: 1
title: a new reassignment target does not remove the only complete replica
description: |
  b3 is being added, and is the last to lead. The partition is then moved back to b1 and b2, which
  lack a committed record. b3 stays a replica until they have copied it. Origin: KIP-455, KIP-966.

  Apache Kafka 4.4.0 keeps the record too, but does not complete the second reassignment.
aliases: [C07-retargeted]
rules: [C07, C06]
cluster:
  brokers: 4
  controllers: 1
topics:
  t:
    replicas: [[1, 2]]
    config: {min.insync.replicas: 1}
steps:
  - wait: {topic: t, leader: 1}
  - produce: {topic: t, acks: all, values: [a]}
  - stop: 4
  - reassign: {topic: t, replicas: [3, 4]}
    note: the reassignment cannot complete while b4 is down
  - wait: {topic: t, isr: [1, 2, 3]}
  - stop: 2
  - stop: 1
  - wait: {topic: t, leader: 3, isr: [3]}
  - produce: {topic: t, acks: all, values: [b]}
  - stop: 3
  - start: 1
  - start: 2
  - wait: {topic: t, leader: none, elr: [3]}
  - reassign: {topic: t, replicas: [1, 2]}
  - start: 3
  - wait: {topic: t, node: 1, values: [a, b]}
    note: b1 has the record that only b3 had
  - wait: {topic: t, leader: 1, isr: [1, 2]}
    only: [simulated, real]
  - wait: {topic: t, node: 3, has_log: false}
    only: [simulated, real]
  - consume: {topic: t, values: [a, b]}
