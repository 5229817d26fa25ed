version: 1
title: producer state follows the log through failover and truncation
description: |
  A leader crashes with an idempotent batch in flight. The new leader's producer state comes from
  its own log, so it deduplicates the batches it has and detects the gap left by the other. The old
  leader's producer state is truncated with its log, so once re-elected it appends the retried batch
  instead of treating it as a duplicate. Origin: KIP-98.

  Fetch responses are held so that only the old leader has the last batch.
aliases: [X02]
rules: [X02, X01, X05, C04]
only: [simulated]
cluster:
  brokers: 3
topics:
  t:
    replicas: [[1, 2, 3]]
    config: {min.insync.replicas: 2}
steps:
  - wait: {topic: t, leader: 1}
  - produce: {topic: t, values: [a], producer: p, sequence: 0, offset: 0}
  - produce: {topic: t, values: [b], producer: p, sequence: 1, offset: 1}
  - wait: {topic: t, node: 2, log_end: 2}
  - wait: {topic: t, node: 3, log_end: 2}
  - hold: {name: responses, message: "response:Fetch", from: 1}
  - produce: {topic: t, values: [c], producer: p, sequence: 2, pending: true}
  - wait: {topic: t, node: 1, log_end: 3}
  - kill: 1
  - release: {name: responses, lost: true}
  - wait: {topic: t, leader: 2}
  - produce: {topic: t, values: [b], producer: p, sequence: 1, offset: 1}
    note: b2 recognizes the replicated batch as a duplicate
  - produce: {topic: t, values: [d], producer: p, sequence: 3, error: OUT_OF_ORDER_SEQUENCE_NUMBER}
    note: b2 rejects d because it never received c
  - start: 1
  - wait: {topic: t, isr: [1, 2, 3]}
  - elect: {topic: t}
  - wait: {topic: t, leader: 1}
  - produce: {topic: t, values: [d], producer: p, sequence: 3, error: OUT_OF_ORDER_SEQUENCE_NUMBER}
    note: b1 rejects d because truncation removed c from its producer state
  - produce: {topic: t, values: [c], producer: p, sequence: 2, offset: 2}
  - produce: {topic: t, values: [d], producer: p, sequence: 3, offset: 3}
    note: the retried batches are appended in order
  - consume: {topic: t, values: [a, b, c, d]}
    note: each record appears exactly once
