version: 1
title: a leader isolated from the controllers is replaced and cannot commit
description: |
  A leader whose heartbeats do not reach the controller is fenced and replaced. Until it learns this
  it may keep appending, but it commits nothing and never acknowledges an acks=all write. Origin:
  KIP-631.

  b2 is partitioned from the controllers only, so clients can still reach it. Apache Kafka has no
  network faults, so there the scenario freezes b2 instead, which only shows that it becomes a
  follower when it resumes.
aliases: [C01]
rules: [C01, E01, T05, H06, H07, INV-I11]
cluster:
  brokers: 3
topics:
  t:
    replicas: [[2, 3, 1]]
    config: {min.insync.replicas: 1}
steps:
  - wait: {topic: t, leader: 2}
  - produce: {topic: t, acks: all, values: [kept]}
  - cut: {from: 2, plane: control}
    only: [simulated, real]
  - freeze: 2
    only: [kafka]
  - wait: {topic: t, leader: 3}
  - wait: {topic: t, isr: [1, 3]}
  - produce: {topic: t, acks: 1, values: [lost], node: 2}
    note: b2 still considers itself the leader and accepts acks=1
    only: [simulated, real]
  - produce:
      topic: t
      acks: all
      values: [never]
      node: 2
      timeout_ms: 800
      error: REQUEST_TIMED_OUT
    note: acks=all times out at b2
    only: [simulated, real]
  - expect: {topic: t, node: 2, high_watermark: 1}
    note: b2's high watermark does not advance
    only: [simulated, real]
  - produce: {topic: t, acks: all, values: [new]}
  - heal:
    only: [simulated, real]
  - thaw: 2
    only: [kafka]
  - wait: {topic: t, isr: [1, 2, 3]}
  - wait: {topic: t, node: 2, high_watermark: 2}
  - consume: {topic: t, values: [kept, new]}
    note: a consumer reads exactly the records acknowledged with acks=all
  - expect: {topic: t, node: 2, values: [kept, new], log_end: 2}
    note: b2 has the same log and has dropped its unreplicated records
