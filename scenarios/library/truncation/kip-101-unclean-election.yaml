version: 1
title: after an unclean election, a follower truncates below its high watermark
description: |
  Two brokers each write a different record at the same offset while the other is down. The follower
  truncates its record even though it is below its high watermark, which only an unclean election
  can cause. Origin: KIP-101.

  b5 is down while b4 commits m1, so an ordinary crash is enough on every backend.
aliases: [T02]
rules: [T02, T05, T08, C05]
cluster:
  brokers: 5
  config: {unclean.leader.election.enable: true}
topics:
  t:
    replicas: [[4, 5]]
    config: {unclean.leader.election.enable: true, min.insync.replicas: 1}
steps:
  - wait: {topic: t, leader: 4}
  - produce: {topic: t, acks: all, values: [m0]}
  - wait: {topic: t, node: 5, log_end: 1}
  - kill: 5
  - wait: {topic: t, isr: [4]}
  - produce: {topic: t, acks: 1, values: [m1]}
  - wait: {topic: t, node: 4, high_watermark: 2}
  - kill: 4
  - wait: {topic: t, leader: none}
  - start: 5
  - wait: {topic: t, leader: 5}
  - produce: {topic: t, acks: 1, values: [m2], offset: 1}
    note: m2 gets the offset that m1 had
  - mark
  - start: 4
  - wait: {topic: t, isr: [4, 5]}
  - expect: {topic: t, node: 4, values: [m0, m2], log_end: 2, timeout_ms: 0}
    note: b4 has m0 and m2
  - expect: {topic: t, node: 5, values: [m0, m2], log_end: 2, timeout_ms: 0}
    note: b5 has m0 and m2
  - expect-events: {node: 4, kinds: [Truncated], events: ["truncate 2->1"]}
    note: b4 truncates once, to the point of divergence
    only: [simulated]
  - consume: {topic: t, values: [m0, m2]}
    note: a consumer reads the committed records
