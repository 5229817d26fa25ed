version: 1
title: min.insync.replicas is raised while the leader's metadata lags
description: |
  b1 proposes to remove b2 under the old minimum of 1. Kafka's controller accepts that, and makes b2
  eligible under the new minimum of 2, while b1 commits alone. b2 is then elected without that
  record. Highwater bumps the partition epoch with the minimum, which fences the proposal.
rules: [H13, C06]
only: [simulated]
variants:
  - {name: highwater, rules: highwater}
  - {name: kafka, rules: kafka, expect_violation: true}
cluster:
  brokers: 4
  controllers: 1
topics:
  t:
    replicas: [[1, 2]]
    config: {min.insync.replicas: 1}
steps:
  - produce: {topic: t, acks: all, values: [a]}
  - hold: {name: metadata, message: metadata-stream, to: 1}
  - set-config: {topic: t, config: {min.insync.replicas: 2}}
  - cut: {from: 2, plane: data}
  - produce: {topic: t, acks: all, values: [b], timeout_ms: 8000, error: REQUEST_TIMED_OUT}
    variants: [highwater]
    note: b is not committed without b2
  - produce: {topic: t, acks: all, values: [b], timeout_ms: 8000}
    variants: [kafka]
    note: b1 commits b alone
  - release: {name: metadata}
  - wait: {topic: t, isr: [1], elr: [2]}
  - stop: 1
  - wait: {topic: t, leader: 2}
  - heal
  - start: 1
  - wait: {topic: t, isr: [1, 2]}
  - expect: {topic: t, values: [a], lost: []}
    variants: [highwater]
  - expect: {topic: t, values: [a], lost: [b]}
    variants: [kafka]
    note: b1 stopped cleanly, and has truncated a committed record
