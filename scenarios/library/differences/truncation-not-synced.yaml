version: 1
title: both replicas lose power after one has truncated its log
description: |
  b1 truncates an uncommitted record, and then both replicas lose power. Kafka has synced nothing,
  so the committed record before it is lost too. Highwater syncs a segment when it truncates it, so
  b1 still has that record.
rules: [T12]
variants:
  - {name: highwater, rules: highwater}
  - {name: kafka, rules: kafka}
cluster:
  brokers: 4
  controllers: 1
topics:
  t:
    replicas: [[1, 2]]
    config: {min.insync.replicas: 2}
steps:
  - produce: {topic: t, acks: all, values: [a]}
  - freeze: 2
    note: b2 is frozen, because a clean stop would sync its log
  - wait: {topic: t, isr: [1], elr: [2]}
  - produce: {topic: t, acks: 1, values: [uncommitted]}
  - kill: 1
  - wait: {topic: t, leader: none}
  - thaw: 2
  - wait: {topic: t, leader: 2}
  - start: 1
  - wait: {topic: t, isr: [1, 2]}
  - expect: {topic: t, node: 1, values: [a]}
    note: b1 has truncated its log
  - power-loss: 2
  - wait: {topic: t, leader: 1, isr: [1]}
  - power-loss: 1
  - wait: {topic: t, leader: none}
  - start: 2
  - start: 1
  - wait: {topic: t, isr: [1, 2]}
  - expect: {topic: t, values: [a], lost: [uncommitted]}
    variants: [highwater]
  - expect: {topic: t, values: [], lost: [a, uncommitted]}
    variants: [kafka]
    note: no replica had synced the committed record
