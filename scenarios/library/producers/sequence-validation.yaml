version: 1
title: an idempotent producer's batches are appended once and in order
description: |
  The leader remembers an idempotent producer's last five batches. A retry of one of them returns
  the original offset without appending. Any other out-of-order sequence is rejected. Origin:
  KIP-98.

  Only real clusters check that an unknown producer may start at any sequence and that sequences
  wrap around. The simulator's sequence invariant (INV-I14) requires every producer to start at 0.
aliases: [X01]
rules: [X01]
cluster:
  brokers: 3
topics:
  t:
    replicas: [[1, 2, 3]]
steps:
  - wait: {topic: t, leader: 1}
  - produce: {topic: t, values: [a], producer: p, sequence: 0, offset: 0}
  - produce: {topic: t, values: [b], producer: p, sequence: 1, offset: 1}
  - produce: {topic: t, values: [c], producer: p, sequence: 2, offset: 2}
  - produce: {topic: t, values: [d], producer: p, sequence: 3, offset: 3}
  - produce: {topic: t, values: [e], producer: p, sequence: 4, offset: 4}
  - produce: {topic: t, values: [f], producer: p, sequence: 5, offset: 5}
    note: the batches are appended in order
  - produce: {topic: t, values: [f], producer: p, sequence: 5, offset: 5}
    note: a retry of the last batch returns its original offset
  - produce: {topic: t, values: [b], producer: p, sequence: 1, offset: 1}
    note: so does a retry of the fifth-last batch
  - produce: {topic: t, values: [a], producer: p, sequence: 0, error: OUT_OF_ORDER_SEQUENCE_NUMBER}
    note: a retry of an older batch is rejected
  - produce: {topic: t, values: [h], producer: p, sequence: 7, error: OUT_OF_ORDER_SEQUENCE_NUMBER}
    note: a sequence gap is rejected
  - produce:
      {topic: t, values: [g], producer: p, producer_epoch: 1, sequence: 6,
       error: OUT_OF_ORDER_SEQUENCE_NUMBER}
    note: a new producer epoch must start at sequence 0
  - produce: {topic: t, values: [g], producer: p, producer_epoch: 1, sequence: 0, offset: 6}
    note: sequence 0 is accepted in the new producer epoch
  - produce: {topic: t, values: [late], producer: p, sequence: 6, error: INVALID_PRODUCER_EPOCH}
    note: the old producer epoch is fenced
  - consume: {topic: t, values: [a, b, c, d, e, f, g]}
    note: each record appears exactly once
  - produce: {topic: t, values: [last], producer: q, sequence: 2147483647, offset: 7}
    note: an unknown producer may start at any sequence
    only: [real, kafka]
  - produce: {topic: t, values: [first], producer: q, sequence: 0, offset: 8}
    note: the sequence wraps around to 0
    only: [real, kafka]
  - consume: {topic: t, values: [a, b, c, d, e, f, g, last, first]}
    note: each record still appears exactly once
    only: [real, kafka]
