version: 1
title: the last ISR member returns with an empty disk, in a cluster without the ELR
description: |
  Both followers stop cleanly, and the leader's disk is replaced. Without the ELR it stays the last
  member of the ISR. Kafka's next election picks it, and the followers truncate to its empty log.
  Highwater notices the new directory, and compares the logs.
rules: [C09, C03]
variants:
  - {name: highwater, rules: highwater}
  - {name: kafka, rules: kafka}
cluster:
  brokers: 4
  controllers: 1
  elr: false
topics:
  t:
    replicas: [[1, 2, 3]]
    config: {min.insync.replicas: 2}
steps:
  - produce: {topic: t, acks: all, values: [a]}
  - stop: 2
  - stop: 3
  - wait: {topic: t, isr: [1]}
  - wipe: 1
  - wait: {topic: t, leader: none}
  - start: 2
  - start: 3
  - wait: {live: [2, 3, 4]}
  - start: 1
  - wait: {live: [1, 2, 3, 4]}
  - sleep: 2000
    variants: [kafka]
  - stop: 4
    variants: [kafka]
  - start: 4
    variants: [kafka]
    note: unfencing any broker holds an election, as Kafka also does every 5 minutes
  - wait: {topic: t, isr: [1, 2, 3]}
  - expect: {topic: t, values: [a]}
    variants: [highwater]
    note: the followers' record survives
  - expect: {topic: t, leader: 1, lost: [a]}
    variants: [kafka]
    note: two intact replicas have truncated a committed record
