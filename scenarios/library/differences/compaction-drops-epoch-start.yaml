version: 1
title: a former leader returns after compaction has removed the start of the next epoch
description: |
  b1 stops with an uncommitted record at offset 1. b2 starts a new epoch there, and compacts its
  first record away. Kafka removes the whole batch, so the new replica b3 infers that epoch 0 ends
  later. b1 then keeps its record, which supersedes the key's committed value. Highwater keeps an
  empty batch at offset 1, so b1 truncates. Every election is clean.
rules: [T05, E02]
variants:
  - {name: highwater, rules: highwater}
  - {name: kafka, rules: kafka, expect_violation: true}
cluster:
  brokers: 3
  controllers: 1
  config: {log.cleaner.backoff.ms: 300}
topics:
  t:
    replicas: [[1, 2]]
    config:
      min.insync.replicas: 2
      cleanup.policy: compact
      segment.ms: 500
      min.cleanable.dirty.ratio: 0
steps:
  - produce: {topic: t, acks: all, key: k, values: [committed]}
  - stop: 2
  - wait: {topic: t, isr: [1], elr: [2]}
  - produce: {topic: t, acks: 1, key: k, values: [uncommitted], offset: 1}
  - stop: 1
  - wait: {topic: t, leader: none}
  - start: 2
  - wait: {topic: t, leader: 2}
  - set-config: {topic: t, config: {min.insync.replicas: 1}}
  - compact: {topic: t, offset: 1}
    note: write filler from offset 1 until b2 has removed the first record of its epoch
    as: filler
  - epoch-end: {topic: t, epoch: 0, found: {epoch: 0, end_offset: 1}}
  - reassign: {topic: t, replicas: [3, 2, 1]}
  - wait: {topic: t, isr: [2, 3]}
  - elect: {topic: t}
  - wait: {topic: t, leader: 3, high_watermark: $filler.offset+1}
  - consume: {topic: t, key: k, values: [committed]}
  - epoch-end: {topic: t, epoch: 0, found: {epoch: 0, end_offset: 1}}
    variants: [highwater]
    note: b3 has learned from the empty batch where epoch 0 ends
  - start: 1
  - wait: {topic: t, isr: [1, 2, 3]}
  - move-leader: {topic: t, to: 1}
  - wait: {topic: t, node: 1, high_watermark: $filler.offset+1}
  - consume: {topic: t, key: k, values: [committed]}
    variants: [highwater]
    note: b1 has truncated the uncommitted record
  - consume: {topic: t, offset: 1, key: k, values: [uncommitted]}
    variants: [kafka]
    note: b1 serves a record that b2 and b3 never had
  - compact: {topic: t, offset: 0}
    variants: [kafka]
    note: write filler until b1 has removed the committed value as superseded
  - consume: {topic: t, key: k, values: [uncommitted]}
    variants: [kafka]
    note: the leader has lost the committed value
