version: 1
title: a leader misses the epoch in which its follower truncates
description: |
  b3 copies a record from b1, and truncates it while b2 leads. b1 is elected again, and learns of
  both elections from one snapshot. Kafka keeps b3's old log end offset, so b1 commits a record that
  only it has. Highwater resets that offset, and waits for b3 to fetch.
rules: [T07]
only: [simulated]
variants:
  - {name: highwater, rules: highwater}
  - {name: kafka, rules: kafka, expect_violation: true}
cluster:
  brokers: 4
  controllers: 1
  config:
    broker.heartbeat.interval.ms: 50
    broker.session.timeout.ms: 150
    metadata.log.max.record.bytes.between.snapshots: 1000
topics:
  t:
    replicas: [[1, 2, 3]]
    config: {min.insync.replicas: 2}
steps:
  - produce: {topic: t, acks: all, values: [a]}
  - hold: {name: metadata, message: metadata-stream, to: 1}
  - slow: {name: heartbeats, from: 4, plane: control, latency_ms: 200}
  - sleep: 140s
    note: b4 is fenced and unfenced until b1 is so far behind that it needs a snapshot
  - release: {name: heartbeats}
  - cut: {from: 1, to: 2}
  - produce: {topic: t, acks: all, values: [b], pending: true, error: NOT_LEADER_OR_FOLLOWER}
    variants: [highwater]
  - produce: {topic: t, acks: all, values: [b], pending: true}
    variants: [kafka]
  - wait: {topic: t, node: 3, values: [a, b]}
  - sleep: 100
    note: let b3 report its new log end offset to b1
  - cut: {from: 1, to: 3}
  - reassign: {topic: t, replicas: [2, 1, 3]}
  - elect: {topic: t}
  - wait: {topic: t, node: 3, values: [a]}
    note: b3 has truncated to b2's log
  - reassign: {topic: t, replicas: [1, 3]}
    note: b2 is removed, and b1 is elected again
  - release: {name: metadata, lost: true}
  - wait: {topic: t, node: 1, leader_epoch: 2}
  - expect: {topic: t, node: 1, high_watermark: 1}
    variants: [highwater]
    note: b is not committed without b3
  - expect: {topic: t, node: 1, high_watermark: 2}
    variants: [kafka]
    note: b1 has committed b, which no other replica has
  - stop: 1
  - await-produce
  - wait: {topic: t, leader: 3}
  - heal
  - start: 1
  - wait: {topic: t, isr: [1, 3]}
  - expect: {topic: t, values: [a], lost: []}
    variants: [highwater]
  - expect: {topic: t, values: [a], lost: [b]}
    variants: [kafka]
    note: b1 stopped cleanly, and has truncated a committed record
