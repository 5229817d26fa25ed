version: 1
title: followers learn the high watermark one round trip after the leader
description: |
  A follower's high watermark trails the leader's by one round trip. A fetch request reports the
  follower's log end offset, and the resulting high watermark arrives in the next response. Origin:
  KIP-101.

  The simulator pauses between messages to assert each intermediate state. On a real cluster those
  states last under a millisecond, so the scenario only checks that all replicas converge.
aliases: [H01]
rules: [H01, H03]
cluster:
  brokers: 3
topics:
  t:
    replicas: [[1, 2, 3]]
    config: {min.insync.replicas: 2}
steps:
  - wait: {topic: t, leader: 1}
  - wait: {topic: t, isr: [1, 2, 3]}
  - expect: {topic: t, node: 1, high_watermark: 0}
    note: b1's high watermark starts at 0
  - expect: {topic: t, node: 2, high_watermark: 0}
    note: b2's high watermark starts at 0
  - expect: {topic: t, node: 3, high_watermark: 0}
    note: b3's high watermark starts at 0
  # Without the hold, replication could finish before the producer gets its response.
  - hold: {name: responses, message: "response:Fetch", from: 1}
    only: [simulated]
  - produce: {topic: t, acks: 1, values: [m0]}
  - expect: {topic: t, node: 1, high_watermark: 0, log_end: 1}
    note: m0 is appended but not committed
    only: [simulated]
  - expect: {topic: t, node: 2, high_watermark: 0}
    note: b2's high watermark is unchanged
    only: [simulated]
  - expect: {topic: t, node: 3, high_watermark: 0}
    note: b3's high watermark is unchanged
    only: [simulated]
  - release: {name: responses}
    only: [simulated]
  - wait: {topic: t, node: 2, log_end: 1}
  - wait: {topic: t, node: 3, log_end: 1}
  - wait: {topic: t, node: 1, high_watermark: 1}
  - expect: {topic: t, node: 2, high_watermark: 0}
    note: the followers' second fetch advances the leader's high watermark, but not b2's
    only: [simulated]
  - expect: {topic: t, node: 3, high_watermark: 0}
    note: nor does it advance b3's
    only: [simulated]
  - wait: {topic: t, node: 2, high_watermark: 1}
  - wait: {topic: t, node: 3, high_watermark: 1}
    note: the next fetch response has advanced the followers' high watermarks
  - expect: {topic: t, node: 1, high_watermark: 1}
    note: all replicas have the same high watermark
  - consume: {topic: t, values: [m0]}
    note: a consumer reads the committed records
