version: 1
title: a reassignment removes a replica while the ISR is below its minimum
description: |
  In Kafka, b1 moves to the ELR as it is removed, and deletes its log. It can never be elected, but
  keeps the last known leader from being elected too.
rules: [C06, C07]
variants:
  - {name: highwater, rules: highwater}
  - {name: kafka, rules: kafka}
cluster:
  brokers: 4
  controllers: 1
topics:
  t:
    replicas: [[1, 2, 3]]
    config: {min.insync.replicas: 2}
steps:
  - produce: {topic: t, acks: all, values: [a]}
  - kill: 2
  - wait: {topic: t, isr: [1, 3]}
  - kill: 3
  - wait: {topic: t, isr: [1]}
  - reassign: {topic: t, replicas: [4, 2, 3]}
  - wait: {topic: t, isr: [1, 4]}
    variants: [highwater]
  - wait: {topic: t, isr: [4], elr: [1, 3]}
    variants: [kafka]
  - kill: 4
  - wait: {live: [1]}
  - start: 2
  - start: 3
  - start: 4
  - wait: {live: [1, 2, 3, 4]}
  - wait: {topic: t, isr: [2, 3, 4], values: [a]}
    variants: [highwater]
  - sleep: 3000
    variants: [kafka]
  - expect: {topic: t, leader: none, elr: [1]}
    variants: [kafka]
    note: every replica is up and intact, but none can lead
