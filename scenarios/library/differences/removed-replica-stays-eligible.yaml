version: 1
title: an eligible replica is removed, misses a record, and is added again
description: |
  In Kafka, b2 stays in the ELR after a reassignment has removed it. When it becomes a replica again
  during an outage, it is elected without the record that b1 has committed meanwhile. No disk is lost.
rules: [C06, C07]
variants:
  - {name: highwater, rules: highwater}
  - {name: kafka, rules: kafka, expect_violation: true}
cluster:
  brokers: 4
  controllers: 1
topics:
  t:
    replicas: [[1, 2]]
    config: {min.insync.replicas: 2}
steps:
  - stop: 2
  - wait: {topic: t, isr: [1], elr: [2]}
  - reassign: {topic: t, replicas: [1]}
  - sleep: 1000
  - produce: {topic: t, acks: all, values: [a]}
  - stop: 1
  - wait: {topic: t, leader: none, elr: [1]}
    variants: [highwater]
  - wait: {topic: t, leader: none, elr: [1, 2]}
    variants: [kafka]
  - reassign: {topic: t, replicas: [1, 2]}
  - start: 2
  - wait: {live: [2, 3, 4]}
  - start: 1
  - wait: {topic: t, isr: [1, 2]}
  - expect: {topic: t, values: [a]}
    variants: [highwater]
  - expect: {topic: t, leader: 2, lost: [a]}
    variants: [kafka]
    note: both brokers stopped cleanly, and a committed record is gone
