version: 1
title: ListOffsets resolves ordinary and special timestamps
description: |
  ListOffsets with ordinary and special timestamps, on an empty log, on records that share a
  timestamp, and after a leader change. The special timestamp -3 selects the record with the largest
  timestamp, -4 the earliest local offset and -5 the latest tiered offset. Origin: KIP-79, KIP-734.
aliases: [F07]
rules: [F07, C04]
cluster:
  brokers: 3
topics:
  t:
    replicas: [[1, 2, 3]]
steps:
  - wait: {topic: t, leader: 1}
  - list-offsets: {topic: t, at: latest, offset: 0}
  - list-offsets: {topic: t, at: earliest, offset: 0}
  - list-offsets: {topic: t, at: -3, offset: -1}
  - list-offsets: {topic: t, at: 0, offset: -1}
    note: the offsets are correct for an empty log
  - produce: {topic: t, acks: all, values: [a], timestamp: 1700000000000}
  - produce: {topic: t, acks: all, values: [b], timestamp: 1700000000000}
  - produce: {topic: t, acks: all, values: [c], timestamp: 1700000000000}
  - list-offsets: {topic: t, at: latest, offset: 3}
  - list-offsets: {topic: t, at: earliest, offset: 0}
  - list-offsets: {topic: t, at: -3, offset: 0}
  - list-offsets: {topic: t, at: 0, offset: 0}
  - list-offsets: {topic: t, at: 1700000000000, offset: 0}
  - list-offsets: {topic: t, at: 1700000000001, offset: -1}
    note: the offsets are correct for three records with the same timestamp
  - list-offsets: {topic: t, at: -4, version: 9, offset: 0}
    note: without tiered storage, the earliest local offset is the log start offset
  - list-offsets: {topic: t, at: -5, version: 9, offset: -1}
    note: there is no tiered offset
  - list-offsets: {topic: t, at: -9, error: UNSUPPORTED_VERSION}
    note: an unknown special timestamp is rejected
  - kill: 1
  - wait: {topic: t, leader: 2, high_watermark: 3}
  - list-offsets: {topic: t, at: latest, offset: 3}
  - list-offsets: {topic: t, at: earliest, offset: 0}
  - list-offsets: {topic: t, at: -3, offset: 0}
  - list-offsets: {topic: t, at: 0, offset: 0}
  - list-offsets: {topic: t, at: 1700000000000, offset: 0}
  - list-offsets: {topic: t, at: 1700000000001, offset: -1}
    note: the new leader returns the same offsets
