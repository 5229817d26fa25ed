version: 1
title: a committed transaction does not stay open on a replica that missed the marker
description: |
  b3 is away while the leader writes a commit marker and compacts it away. It copies the log again
  when it returns, so as leader it serves the same records. Apache Kafka 4.4.0 fails this scenario.
aliases: [T13-commit]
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
  - commit: {transaction: p}
  - wait: {topic: t, last_stable_offset: 2}
  - produce: {topic: t, key: k, values: [new]}
  - compact: {topic: t, offset: 1}
    note: write filler until the leader has removed the commit marker at offset 1
    as: filler
  - start: 3
  - wait: {topic: t, isr: [1, 2, 3]}
  - move-leader: {topic: t, to: 3}
  - wait: {topic: t, node: 3, high_watermark: $filler.offset+1}
  - consume: {topic: t, read_committed: true, key: k, last_stable_offset: $filler.offset+1}
    note: the last stable offset reaches the log end
  - consume: {topic: t, read_committed: true, key: k, values: [new]}
    note: the consumer reads the new value
