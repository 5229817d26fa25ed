version: 1
title: an eligible replica's broker is unregistered
description: |
  b2 will never return. In Kafka it stays in the ELR, so the last known leader is not elected after
  its crash. Highwater removes it.
rules: [C10, C06]
variants:
  - {name: highwater, rules: highwater}
  - {name: kafka, rules: kafka}
cluster:
  brokers: 3
  controllers: 1
topics:
  t:
    replicas: [[1, 2]]
    config: {min.insync.replicas: 2}
steps:
  - produce: {topic: t, acks: all, values: [a]}
  - stop: 2
  - wait: {topic: t, isr: [1], elr: [2]}
  - unregister-broker: 2
  - kill: 1
  - wait: {topic: t, leader: none}
  - start: 1
  - wait: {live: [1, 3]}
  - wait: {topic: t, leader: 1}
    variants: [highwater]
  - sleep: 5000
    variants: [kafka]
  - expect: {topic: t, leader: none, elr: [2]}
    variants: [kafka]
