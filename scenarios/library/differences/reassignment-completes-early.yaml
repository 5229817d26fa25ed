version: 1
title: a reassignment replaces the leader while the other replicas are down
description: |
  Kafka removes b1 as soon as b4 is in sync, which leaves the ISR below its minimum. Highwater keeps
  b1 until the whole target is in sync.
rules: [C07]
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
  - stop: 2
  - stop: 3
  - reassign: {topic: t, replicas: [4, 2, 3]}
  - wait: {topic: t, leader: 1, isr: [1, 4]}
    variants: [highwater]
  - produce: {topic: t, acks: all, values: [b]}
    variants: [highwater]
  - wait: {topic: t, leader: 4, isr: [4]}
    variants: [kafka]
  - produce: {topic: t, acks: all, values: [b], error: NOT_ENOUGH_REPLICAS}
    variants: [kafka]
