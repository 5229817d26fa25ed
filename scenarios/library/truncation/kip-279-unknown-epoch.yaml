version: 1
title: a follower that lacks the diverging epoch truncates by its own epoch history
description: |
  The leader responds with an epoch that the follower does not have. The follower truncates to the
  end of its own preceding epoch and fetches again, instead of trusting the leader's offset. Origin:
  KIP-279.

  Unclean elections fork the log: b4 writes ten records alone, then b5 writes five. When b4 is the
  leader again, b5 fetches at offset 15 with an epoch that b4 does not have.
aliases: [T03]
rules: [T02, T03, T05, T08, C05]
cluster:
  brokers: 5
  config: {unclean.leader.election.enable: true}
topics:
  t:
    replicas: [[4, 5]]
    config: {unclean.leader.election.enable: true}
steps:
  - wait: {topic: t, leader: 4}
  - produce: {topic: t, acks: all, values: [a0, a1, a2, a3, a4, a5, a6, a7, a8, a9]}
  - wait: {topic: t, node: 5, log_end: 10}
  - kill: 5
  - wait: {topic: t, isr: [4]}
  # Restart b4 so that the logs fork at an epoch boundary.
  - kill: 4
  - wait: {topic: t, leader: none}
  - start: 4
  - wait: {topic: t, leader: 4}
  - produce: {topic: t, acks: 1, values: [b0, b1, b2, b3, b4, b5, b6, b7, b8, b9]}
  - kill: 4
  - wait: {topic: t, leader: none}
  - start: 5
  - wait: {topic: t, leader: 5}
  - produce: {topic: t, acks: 1, values: [c0, c1, c2, c3, c4]}
  - wait: {topic: t, node: 5, log_end: 15}
  - kill: 5
  - wait: {topic: t, leader: none}
  - start: 4
  - wait: {topic: t, leader: 4}
  - start: 5
  - wait: {topic: t, isr: [4, 5]}
  - wait: {topic: t, node: 5, log_end: 20}
  - expect:
      topic: t
      node: 4
      values: [a0, a1, a2, a3, a4, a5, a6, a7, a8, a9, b0, b1, b2, b3, b4, b5, b6, b7, b8, b9]
      log_end: 20
    note: b4 keeps its log
  - expect:
      topic: t
      node: 5
      values: [a0, a1, a2, a3, a4, a5, a6, a7, a8, a9, b0, b1, b2, b3, b4, b5, b6, b7, b8, b9]
      log_end: 20
    note: the two logs are identical, and b5's five divergent records are gone
  - expect-events: {node: 5, kinds: [Truncated], events: ["truncate 15->10"]}
    note: b5 truncates once, to the end of the last common epoch
    only: [simulated]
  - expect-events:
      node: 4
      kinds: [FetchDiverged]
      events: ["b5 at 15 e4 diverges: e2 ends at 20"]
    note: b4 returns a diverging epoch once
    only: [simulated]
  - produce: {topic: t, acks: all, values: [d0]}
  - consume:
      topic: t
      values: [a0, a1, a2, a3, a4, a5, a6, a7, a8, a9, b0, b1, b2, b3, b4, b5, b6, b7, b8, b9, d0]
    note: a consumer reads 21 records
