version: 1
title: an aborted record stays hidden on a replica that missed the marker
description: |
  b3 is away while the leader writes an abort marker and compacts it away. It copies the log again
  when it returns, so as leader it serves the same records. Apache Kafka 4.4.0 fails this scenario.
aliases: [T13-abort]
rules: [T13]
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
  - wait: {topic: t, leader: 1}
  - produce: {topic: t, key: k, values: [v], transaction: p}
  - stop: 3
  - wait: {topic: t, isr: [1, 2]}
  - abort: {transaction: p}
  - wait: {topic: t, last_stable_offset: 2}
  - produce: {topic: t, key: other, values: [committed], transaction: p}
  - commit: {transaction: p}
  - wait: {topic: t, last_stable_offset: 4}
  - compact: {topic: t, offset: 1}
    note: write filler until the leader has removed the abort marker at offset 1
    as: filler
  - start: 3
  - wait: {topic: t, isr: [1, 2, 3]}
  - move-leader: {topic: t, to: 3}
  - wait: {topic: t, node: 3, high_watermark: $filler.offset+1}
  - consume: {topic: t, read_committed: true, key: k, values: []}
    note: the aborted record is hidden
  - consume: {topic: t, read_committed: true, key: other, values: [committed]}
    note: the later transaction is visible
