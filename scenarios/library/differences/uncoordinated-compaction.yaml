version: 1
title: a follower returns after the leader has compacted away a commit marker
description: |
  b3 is down while a transaction commits, its record is superseded, and compaction removes its
  marker. In Kafka, b3 continues past the gap, so the transaction stays open in its log. While b3
  leads, read_committed consumers can read none of the later records. Highwater makes b3 copy the
  log again.
rules: [T13]
variants:
  - {name: highwater, rules: highwater}
  - {name: kafka, rules: kafka, expect_violation: true}
cluster:
  brokers: 3
  config:
    log.cleaner.backoff.ms: 300
    producer.id.expiration.ms: 2000
    producer.id.expiration.check.interval.ms: 500
topics:
  t:
    replicas: [[1, 2, 3]]
    config:
      min.insync.replicas: 2
      cleanup.policy: compact
      delete.retention.ms: 1000
      segment.ms: 200
      min.cleanable.dirty.ratio: 0
steps:
  - produce: {topic: t, key: k, values: [old], transaction: p}
  - stop: 3
  - wait: {topic: t, isr: [1, 2]}
  - commit: {transaction: p}
  - wait: {topic: t, last_stable_offset: 2}
  - produce: {topic: t, acks: all, key: k, values: [new]}
  - compact: {topic: t, offset: 1}
    note: write filler until the leader has removed the commit marker at offset 1
    as: filler
  - consume: {topic: t, read_committed: true, key: k, values: [new]}
    note: b1 serves the committed record
  - start: 3
  - wait: {topic: t, isr: [1, 2, 3]}
  - move-leader: {topic: t, to: 3}
  - wait: {topic: t, node: 3, high_watermark: $filler.offset+1}
  - consume: {topic: t, read_committed: true, key: k, values: [new]}
    variants: [highwater]
    note: b3 serves it too
  - consume: {topic: t, read_committed: true, last_stable_offset: 0, values: []}
    variants: [kafka]
    note: the open transaction on b3 hides every committed record
