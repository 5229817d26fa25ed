version: 1
title: leader election follows the replica assignment order
description: |
  The controller elects the first live in-sync replica in assignment order. A preferred leader
  election fails with `ELECTION_NOT_NEEDED` if that replica is already the leader, and with
  `PREFERRED_LEADER_NOT_AVAILABLE` if it cannot lead.
aliases: [C04]
rules: [C04, E01]
cluster:
  brokers: 3
topics:
  t:
    replicas: [[3, 2, 1]]
steps:
  - wait: {topic: t, leader: 3}
  - produce: {topic: t, acks: all, values: [m0]}
  - elect: {topic: t, error: ELECTION_NOT_NEEDED}
    note: the preferred replica is already the leader
  - elect: {topic: t, unclean: true, error: ELECTION_NOT_NEEDED}
    note: an unclean election is not needed while the leader is alive
  - kill: 3
  - wait: {topic: t, leader: 2}
  - elect: {topic: t, error: PREFERRED_LEADER_NOT_AVAILABLE}
    note: the preferred replica cannot be elected while it is down
  - start: 3
  - wait: {topic: t, isr: [1, 2, 3]}
  - expect: {topic: t, leader: 2, leader_epoch: 1}
    note: b2 remains the leader after b3 returns
  - elect: {topic: t}
    note: the election succeeds once b3 is in the ISR
  - wait: {topic: t, leader: 3}
  - expect: {topic: t, leader_epoch: 2}
    note: the election bumps the leader epoch
  - consume: {topic: t, values: [m0]}
    note: no records are lost
