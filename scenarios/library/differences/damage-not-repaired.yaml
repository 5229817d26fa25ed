version: 1
title: a new follower meets a damaged batch on the leader
description: |
  One batch is damaged on b1, which leads. b3 gets an empty disk and must fetch that batch. On Kafka
  it rejects the batch forever, and nothing warns. Highwater's b1 checks the batch, gives up the
  leadership, and copies its log from b2.
rules: [D01, D02, D03]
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
  - produce: {topic: t, acks: all, values: [b]}
  - stop: 3
  - wait: {topic: t, isr: [1, 2]}
  - corrupt-records: {topic: t, offset: 0, repair: true}
  - wipe: 3
  - start: 3
  - wait: {topic: t, leader: 2, isr: [1, 2, 3]}
    variants: [highwater]
  - expect: {topic: t, node: 1, values: [a, b]}
    variants: [highwater]
    note: b1 has replaced its log
  - wait: {live: [1, 2, 3, 4]}
    variants: [kafka]
  - sleep: 5000
    variants: [kafka]
  - expect: {topic: t, leader: 1, isr: [1, 2]}
    variants: [kafka]
    note: b3 cannot get past the batch
  - move-leader: {topic: t, to: 2}
    variants: [kafka]
    note: an operator steps in, but the batch stays damaged on b1
  - wait: {topic: t, isr: [1, 2, 3]}
    variants: [kafka]
