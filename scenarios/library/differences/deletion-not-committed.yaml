version: 1
title: a replica that was down during a DeleteRecords becomes the leader
description: |
  b1 deletes two records while b2 and b3 are down, and then stops. b3 is eligible, and is elected.
  On Kafka only b1 knows of the deletion, so b3 serves the records again. Highwater has committed the
  offset to the metadata, and b3 applies it before it leads.
rules: [I02]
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
  - produce: {topic: t, acks: all, values: [a, b]}
  - produce: {topic: t, acks: all, values: [c]}
  - wait: {topic: t, node: 3, high_watermark: 3}
  - stop: 2
  - wait: {topic: t, isr: [1, 3]}
  - stop: 3
  - wait: {topic: t, isr: [1], elr: [3]}
  - delete-records: {topic: t, before: 2, log_start: 2}
  - stop: 1
  - start: 3
  - wait: {topic: t, leader: 3, high_watermark: 3}
  - consume: {topic: t, values: [c]}
    variants: [highwater]
  - consume: {topic: t, values: [a, b, c]}
    variants: [kafka]
    note: a consumer reads the deleted records
