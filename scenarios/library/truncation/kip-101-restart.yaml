version: 1
title: a restarted follower keeps acknowledged records above its high watermark
description: |
  A restarting follower does not truncate to its stale high watermark, so an acknowledged record
  survives if that follower is elected. Origin: KIP-101.

  The topic is on the last two of five nodes, so the controller quorum survives when both replicas
  are down. A restart alone would remove the follower from the ISR, because registration fences it.
  Instead both replicas crash, the leader one heartbeat earlier, which makes the follower the last
  known leader (C06). Only the simulator asserts that b4's high watermark is stale; a real b4 may
  just have learned the new one.
aliases: [T01]
rules: [T01, T12, H01, H12, C03, C04, C06]
cluster:
  brokers: 5
topics:
  t:
    replicas: [[5, 4]]
    config: {min.insync.replicas: 1}
steps:
  - wait: {topic: t, leader: 5}
  - produce: {topic: t, acks: all, values: [m0]}
  - wait: {topic: t, node: 4, high_watermark: 1}
  - produce: {topic: t, acks: all, values: [m1]}
  - expect: {topic: t, node: 4, high_watermark: 1, log_end: 2, timeout_ms: 0}
    note: b4 has both records but does not yet know that m1 is committed
    only: [simulated]
  - kill: 5
  - sleep: 600
    note: let b4 send one more heartbeat
  - kill: 4
  - wait: {topic: t, leader: none}
  - wait: {topic: t, elr: [4], last_known: [4]}
  - start: 4
  - wait: {topic: t, leader: 4}
  - expect: {topic: t, node: 4, high_watermark: 2, log_end: 2, timeout_ms: 0}
    note: b4 kept both records and commits them as leader
  - consume: {topic: t, values: [m0, m1]}
    note: a consumer reads m0 and m1
  - start: 5
  - wait: {topic: t, isr: [4, 5]}
  - expect: {topic: t, node: 5, values: [m0, m1], log_end: 2, timeout_ms: 0}
    note: b5 has the same two records
  - expect-events: {node: 4, kinds: [Truncated], events: []}
    note: b4's log was not truncated
    only: [simulated]
  - expect-events: {node: 5, kinds: [Truncated], events: []}
    note: b5's log was not truncated
    only: [simulated]
