version: 1
title: a follower reconciles its log on a new epoch even if the leader is the same
description: |
  A follower misses that its leader was replaced and then re-elected. The leader id is the same, but
  the leader has truncated records that the follower still has. A follower must therefore reconcile
  its log on every epoch change. Origin: KAFKA-7164.

  Simulator only: the network heals for b3 and b5 without letting a single message reach b4.
aliases: [T07]
rules: [T07, T05, C04, C01]
only: [simulated]
cluster:
  brokers: 5
topics:
  t:
    replicas: [[3, 4, 5]]
    config: {min.insync.replicas: 1}
steps:
  - wait: {topic: t, leader: 3}
  - produce: {topic: t, acks: all, values: [a0, a1]}
  - wait: {topic: t, node: 5, log_end: 2}
  - cut: {name: b5, from: 5, plane: data}
  - produce: {topic: t, acks: 1, values: [lost0, lost1, lost2]}
  - wait: {topic: t, node: 4, log_end: 5}
  - isolate: 4
  - freeze: 3
  - wait: {topic: t, leader: 5}
  - wait: {topic: t, isr: [5]}
  - heal
  - isolate: 4
  - produce: {topic: t, acks: 1, values: [new0, new1]}
  - thaw: 3
  - wait: {topic: t, isr: [3, 5]}
  - elect: {topic: t}
    note: the preferred leader is elected
  - wait: {topic: t, leader: 3}
  - mark
  - heal
  - wait: {topic: t, isr: [3, 4, 5]}
  - expect-events: {node: 4, kinds: [Truncated], events: ["truncate 5->2"]}
    note: b4 truncates the records that b3 dropped
  - expect: {topic: t, node: 4, values: [a0, a1, new0, new1], log_end: 4, timeout_ms: 0}
    note: b4 has the records written while b5 was the leader
