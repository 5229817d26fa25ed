version: 1
title: the last leader returns from a power loss after two crashed followers
description: |
  Both followers crash, which loses nothing, and the leader loses power. The followers return first,
  and their unclean shutdown removes them from the ELR. Kafka then elects the last known leader, and
  they truncate to its empty log. Highwater compares the logs.
rules: [C09, C06]
variants:
  - {name: highwater, rules: highwater}
  - {name: kafka, rules: kafka, expect_violation: true}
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
  - wait: {topic: t, isr: [1], elr: [3]}
  - power-loss: 1
  - wait: {topic: t, leader: none}
  - start: 2
  - start: 3
  - wait: {topic: t, leader: none, elr: [1], live: [2, 3, 4]}
  - start: 1
  - wait: {topic: t, isr: [1, 2, 3]}
  - expect: {topic: t, values: [a]}
    variants: [highwater]
    note: the followers' record survives
  - expect: {topic: t, leader: 1, lost: [a]}
    variants: [kafka]
    note: two intact replicas have truncated a committed record
