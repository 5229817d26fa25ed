version: 1
title: a partitioned follower leaves the ISR and rejoins after catching up
description: |
  A follower that cannot reach its leader leaves the ISR after `replica.lag.time.max.ms`. Until
  then, the high watermark waits for it. After the network heals, it must catch up before it
  rejoins.

  Apache Kafka has no network faults, so there the scenario freezes b3 instead. That also stops its
  heartbeats, so either the session timeout or its lag removes it from the ISR.
aliases: [cut]
rules: [H03, H04, H06, H09, H13]
cluster:
  brokers: 3
topics:
  t:
    replicas: [[1, 2, 3]]
    config: {min.insync.replicas: 2}
steps:
  - wait: {topic: t, leader: 1}
  - wait: {topic: t, isr: [1, 2, 3]}
  - produce: {topic: t, acks: all, values: [m0]}
  - cut: {from: 3, plane: data}
    only: [simulated, real]
  - freeze: 3
    only: [kafka]
  - produce: {topic: t, acks: 1, values: [m1]}
  - wait: {topic: t, node: 2, log_end: 2}
    only: [simulated]
  - expect: {topic: t, node: 1, high_watermark: 1}
    note: m1 is not committed while b3 is still in the ISR
    only: [simulated]
  - wait: {topic: t, isr: [1, 2]}
  - wait: {topic: t, node: 1, high_watermark: 2}
  - produce: {topic: t, acks: all, values: [m2]}
  - heal:
    only: [simulated, real]
  - thaw: 3
    only: [kafka]
  - wait: {topic: t, isr: [1, 2, 3]}
  - wait: {topic: t, node: 3, high_watermark: 3}
  - expect: {topic: t, node: 3, values: [m0, m1, m2], log_end: 3}
    note: b3 has every record
  - consume: {topic: t, values: [m0, m1, m2]}
    note: a consumer reads the committed records
