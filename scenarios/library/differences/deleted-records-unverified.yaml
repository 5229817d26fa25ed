version: 1
title: a follower returns after the leader has deleted the offsets at which they diverge
description: |
  b1 has an uncommitted record at offset 0, where b2 has committed and then deleted another. Kafka
  lets b1 keep it, hidden only by the log start offset. A crash undoes that offset, and consumers
  read the record. Highwater discards b1's log, because it cannot be compared with the leader's.
rules: [T11, H05]
variants:
  - {name: highwater, rules: highwater}
  - {name: kafka, rules: kafka, expect_violation: true}
cluster:
  brokers: 4
  controllers: 1
  config:
    log.initial.task.delay.ms: 600000
    log.flush.start.offset.checkpoint.interval.ms: 600000
topics:
  t:
    replicas: [[1, 2]]
    config: {min.insync.replicas: 2}
steps:
  - stop: 2
  - wait: {topic: t, isr: [1], elr: [2]}
  - produce: {topic: t, acks: 1, values: [uncommitted]}
  - stop: 1
  - start: 2
  - wait: {topic: t, leader: 2}
  - set-config: {topic: t, config: {min.insync.replicas: 1}}
  - sleep: 1000
    note: let b2 learn the new minimum
  - produce: {topic: t, acks: all, values: [a], offset: 0}
  - delete-records: {topic: t, before: 1}
  - produce: {topic: t, acks: all, values: [b]}
  - start: 1
  - wait: {topic: t, isr: [1, 2]}
  - stop: 2
  - wait: {topic: t, leader: 1, isr: [1]}
  - kill: 1
    note: b1 crashes before it has checkpointed its log start offset
  - wait: {topic: t, leader: none}
  - start: 1
  - wait: {topic: t, leader: 1, high_watermark: 2}
  - consume: {topic: t, values: [b]}
    variants: [highwater]
  - consume: {topic: t, values: [uncommitted, b]}
    variants: [kafka]
    note: a consumer reads a record that was never committed
