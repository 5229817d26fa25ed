version: 1
title: after an unclean election, a follower gets back a value that compaction had removed
description: |
  b3 copies a log from which compaction has removed `old` in favour of `new`, and crashes before it
  checkpoints its high watermark. An unclean election then loses `new`. Truncating that record would
  leave b3 without the key, so b3 copies the log again. Apache Kafka 4.4.0 fails this scenario.
aliases: [T13-unclean]
rules: [T13, T02, C05]
cluster:
  brokers: 3
  controllers: 1
  config:
    log.cleaner.backoff.ms: 300
    replica.high.watermark.checkpoint.interval.ms: 3600000
topics:
  t:
    replicas: [[1, 2, 3]]
    config:
      min.insync.replicas: 1
      cleanup.policy: compact
      segment.ms: 200
      min.cleanable.dirty.ratio: 0
steps:
  - wait: {topic: t, leader: 1}
  - stop: 3
  - produce: {topic: t, key: a, values: [first]}
  - produce: {topic: t, key: k, values: [old]}
  - produce: {topic: t, key: z, values: [last]}
  - stop: 2
  - produce: {topic: t, key: k, values: [new]}
  - compact: {topic: t, offset: 1}
  - set-config: {topic: t, config: {min.compaction.lag.ms: 3600000}}
    note: b3 does not compact the log itself
  - start: 3
  - wait: {topic: t, isr: [1, 3]}
  - kill: 3
  - wait: {topic: t, isr: [1]}
  - stop: 1
  - start: 2
  - wait: {live: [2]}
  - elect: {topic: t, unclean: true}
  - wait: {topic: t, leader: 2}
  - start: 3
  - wait: {topic: t, isr: [2, 3]}
  - expect: {topic: t, node: 2, values: [first, old, last]}
  - expect: {topic: t, node: 3, values: [first, old, last]}
    note: the members of the ISR agree
