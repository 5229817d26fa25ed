version: 1
title: a crashed replica leaves the ELR, and the partition waits for its last known leader
description: |
  Both brokers crash. An unclean shutdown may lose data, so b5 is removed from the eligible leader
  replicas when it restarts, and the partition stays offline. When b4, the last known leader, also
  returns from an unclean shutdown, no replica has a longer log (C09): it is elected and marked as
  recovering. A real b4 may report its log before it is unfenced, and b5, whose log is the same, is
  then elected instead. Origin: KIP-966.
aliases: [C06-unclean]
rules: [C06, C04, C05]
cluster:
  brokers: 5
topics:
  t:
    replicas: [[4, 5]]
    config: {min.insync.replicas: 2}
steps:
  - wait: {topic: t, leader: 4}
  - produce: {topic: t, acks: all, values: [m0, m1]}
  - kill: 5
  - wait: {topic: t, isr: [4]}
  - wait: {topic: t, elr: [5], last_known: []}
  - kill: 4
  - wait: {topic: t, leader: none}
  - wait: {topic: t, elr: [4, 5], last_known: [4]}
  - elect: {topic: t, error: PREFERRED_LEADER_NOT_AVAILABLE}
    note: the preferred replica cannot be elected while it is down
  - elect: {topic: t, unclean: true, error: ELIGIBLE_LEADERS_NOT_AVAILABLE}
    note: an unclean election fails while all replicas are down
  - start: 5
  - wait: {topic: t, elr: [4], last_known: [4]}
  - sleep: 4000
  - expect: {topic: t, leader: none, isr: []}
    note: b5 is running but is not elected
  - produce: {topic: t, acks: all, values: [refused], node: 5, error: NOT_LEADER_OR_FOLLOWER}
    note: produce requests are rejected
  - start: 4
  - wait: {topic: t, leader: any}
  - expect: {topic: t, leader: 4}
    note: the last known leader is elected
    only: [simulated]
  - wait: {topic: t, isr: [4, 5]}
  - wait: {topic: t, elr: [], last_known: []}
  - consume: {topic: t, values: [m0, m1]}
    note: no records are lost
