version: 1
title: a follower truncates several divergent epochs, one per fetch
description: |
  Two brokers alternate as leader through unclean elections, so their logs share only the first
  epoch. The follower removes one divergent epoch per fetch until it reaches the last common record.
  Origin: KIP-279.
aliases: [T04]
rules: [T04, T03, T05, T08, C05]
cluster:
  brokers: 5
  config: {unclean.leader.election.enable: true}
topics:
  t:
    replicas: [[4, 5]]
    config: {unclean.leader.election.enable: true, min.insync.replicas: 1}
steps:
  - wait: {topic: t, leader: 4}
  - produce: {topic: t, acks: all, values: [a0, a1, a2, a3, a4, a5, a6, a7, a8, a9]}
  - wait: {topic: t, node: 5, log_end: 10}
  - kill: 5
  - wait: {topic: t, isr: [4]}
  - kill: 4
  - wait: {topic: t, leader: none}
  - start: 5
  - wait: {topic: t, leader: 5}
  - produce: {topic: t, acks: 1, values: [x0, x1]}
  - kill: 5
  - wait: {topic: t, leader: none}
  - start: 4
  - wait: {topic: t, leader: 4}
  - produce: {topic: t, acks: 1, values: [b0]}
  - kill: 4
  - wait: {topic: t, leader: none}
  - start: 5
  - wait: {topic: t, leader: 5}
  - produce: {topic: t, acks: 1, values: [y0, y1]}
  - kill: 5
  - wait: {topic: t, leader: none}
  - start: 4
  - wait: {topic: t, leader: 4}
  - produce: {topic: t, acks: 1, values: [c0, c1]}
  - kill: 4
  - wait: {topic: t, leader: none}
  - start: 5
  - wait: {topic: t, leader: 5}
  - produce: {topic: t, acks: 1, values: [z0, z1]}
  - kill: 5
  - wait: {topic: t, leader: none}
  - start: 4
  - wait: {topic: t, leader: 4}
  - produce: {topic: t, acks: 1, values: [d0, d1]}
  - mark
  - start: 5
  - wait: {topic: t, isr: [4, 5]}
  - wait: {topic: t, node: 5, log_end: 15}
  - expect-events:
      node: 5
      kinds: [Truncated]
      events: ["truncate 16->14", "truncate 14->12", "truncate 12->10"]
    note: b5 truncates one epoch at a time
    only: [simulated]
  - expect-events: {node: 4, kinds: [FollowerProgressed], events: [b5 fetches at 10], more: true}
    note: b4 records no progress for b5 until the logs agree
    only: [simulated]
  - expect:
      topic: t
      node: 4
      values: [a0, a1, a2, a3, a4, a5, a6, a7, a8, a9, b0, c0, c1, d0, d1]
      log_end: 15
    note: b4 keeps its log
  - expect:
      topic: t
      node: 5
      values: [a0, a1, a2, a3, a4, a5, a6, a7, a8, a9, b0, c0, c1, d0, d1]
      log_end: 15
    note: the two logs are identical, and b5's divergent records are gone
