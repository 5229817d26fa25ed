version: 1
title: a follower tracks producer sequences without validating them
description: |
  A follower tracks producer sequences without validating them, and enforces them once it is the
  leader. Origin: KIP-98.

  b2 is down while the producer's first batches are deleted, so its log starts mid-sequence.
aliases: [X05]
rules: [X05, X01, T11, I02]
cluster:
  brokers: 3
topics:
  t:
    replicas: [[1, 2]]
    config: {min.insync.replicas: 1}
steps:
  - wait: {topic: t, leader: 1}
  - produce: {topic: t, values: [a], producer: p, sequence: 0, offset: 0}
  - kill: 2
  - wait: {topic: t, isr: [1]}
  - produce: {topic: t, values: [b], producer: p, sequence: 1, offset: 1}
  - produce: {topic: t, values: [c], producer: p, sequence: 2, offset: 2}
  - produce: {topic: t, values: [d], producer: p, sequence: 3, offset: 3}
  - delete-records: {topic: t, before: 3, log_start: 3}
    note: the first three batches are deleted
  - start: 2
  - wait: {topic: t, isr: [1, 2]}
  - wait: {topic: t, node: 2, high_watermark: 4}
  - expect: {topic: t, node: 2, log_start: 3, values: [d]}
    note: b2's log starts with the fourth batch
  - kill: 1
  - wait: {topic: t, leader: 2}
  - produce: {topic: t, values: [d], producer: p, sequence: 3, offset: 3}
    note: as leader, b2 recognizes the duplicate
  - produce: {topic: t, values: [f], producer: p, sequence: 5, error: OUT_OF_ORDER_SEQUENCE_NUMBER}
    note: as leader, b2 rejects a sequence gap
  - produce: {topic: t, values: [e], producer: p, sequence: 4, offset: 4}
    note: b2 accepts the next sequence
