version: 1
title: a topic's first partition has fewer replicas than min.insync.replicas
description: |
  Kafka's controller caps the minimum of every partition at the replica count of partition 0. It
  therefore keeps no ELR for partition 1, although its leader has stopped committing. Highwater
  makes b3 eligible, and elects it.
rules: [C06]
variants:
  - {name: highwater, rules: highwater}
  - {name: kafka, rules: kafka, expect_violation: true}
cluster:
  brokers: 4
  controllers: 1
topics:
  t:
    replicas: [[1, 2, 3], [1, 2, 3]]
    config: {min.insync.replicas: 2}
steps:
  - reassign: {topic: t, partition: 0, replicas: [4]}
  - wait: {topic: t, partition: 0, isr: [4]}
  - produce: {topic: t, partition: 1, acks: all, values: [a]}
  - stop: 2
  - stop: 3
  - wait: {topic: t, partition: 1, isr: [1]}
  - power-loss: 1
  - wait: {topic: t, partition: 1, leader: none}
  - start: 3
  - wait: {live: [3, 4]}
  - start: 1
  - start: 2
  - wait: {topic: t, partition: 1, isr: [1, 2, 3]}
  - expect: {topic: t, partition: 1, leader: 3, values: [a]}
    variants: [highwater]
  - expect: {topic: t, partition: 1, leader: 1, lost: [a]}
    variants: [kafka]
    note: two replicas that stopped cleanly have truncated a committed record
