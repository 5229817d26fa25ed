version: 1
title: the ELR feature is turned off while a partition is offline
description: |
  Only the ELR names b1 as complete. Kafka clears it at the partition's next change, which the
  return of b2 causes, and the ISR stays empty. Highwater makes b1 the last member of the ISR.
rules: [C10, C03]
variants:
  - {name: highwater, rules: highwater}
  - {name: kafka, rules: kafka}
cluster:
  brokers: 3
  controllers: 1
topics:
  t:
    replicas: [[1, 2]]
    config: {min.insync.replicas: 1}
steps:
  - produce: {topic: t, acks: all, values: [a]}
  - stop: 2
  - stop: 1
  - wait: {topic: t, leader: none, elr: [1]}
  - set-elr: {enabled: false}
  - start: 2
  - wait: {live: [2, 3]}
  - start: 1
  - wait: {live: [1, 2, 3]}
  - wait: {topic: t, leader: 1, values: [a]}
    variants: [highwater]
  - sleep: 3000
    variants: [kafka]
  - expect: {topic: t, leader: none, isr: []}
    variants: [kafka]
    note: every replica is up and intact, but none can lead
