version: 1
title: a reassignment completes when the new replicas are in the ISR
description: |
  A reassignment first adds the new replicas. Once they are all in the ISR, it removes the old
  replicas and deletes their logs. Origin: KIP-455.

  Except on Apache Kafka, one new replica's fetches are held to show that the reassignment waits and
  that adding replicas does not bump the leader epoch.
aliases: [C07]
rules: [C07, C04, H03]
cluster:
  brokers: 5
topics:
  t:
    replicas: [[1, 2, 3]]
    config: {min.insync.replicas: 2}
steps:
  - wait: {topic: t, leader: 1}
  - produce: {topic: t, acks: all, values: [a0, a1, a2, a3, a4]}
  - hold: {name: fetches, message: Fetch, from: 5}
    only: [simulated, real]
  - reassign: {topic: t, replicas: [3, 4, 5]}
  - wait: {topic: t, isr: [1, 2, 3, 4]}
    only: [simulated, real]
  - expect: {topic: t, leader_epoch: 0}
    note: adding replicas does not bump the leader epoch
    only: [simulated, real]
  - release: {name: fetches}
    only: [simulated, real]
  - wait: {topic: t, isr: [3, 4, 5]}
  - wait: {topic: t, leader: 3}
  - expect: {topic: t, leader_epoch: 1}
    note: removing the leader bumps the leader epoch
  - wait: {topic: t, node: 1, has_log: false}
  - wait: {topic: t, node: 2, has_log: false}
  - produce: {topic: t, acks: all, values: [b]}
  - expect: {topic: t, node: 5, values: [a0, a1, a2, a3, a4, b], log_end: 6, timeout_ms: 0}
    note: b5 has every record
