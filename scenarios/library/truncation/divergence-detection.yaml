version: 1
title: the leader detects divergence from the fetch offset and last fetched epoch
description: |
  A fetch carries the epoch of the last fetched record. If the leader does not have that epoch, or
  it ends before the fetch offset, the response carries the diverging epoch and its end offset.
  Origin: KIP-320.

  The single replica is restarted twice. Each restart adds two epochs: one without a leader and one
  for the re-election.
aliases: [T05]
rules: [T05, E03, F02]
cluster:
  brokers: 3
topics:
  t:
    replicas: [[3]]
steps:
  - wait: {topic: t, leader: 3}
  - produce: {topic: t, acks: 1, values: [a0, a1]}
  - kill: 3
  - wait: {topic: t, leader: none}
  - start: 3
  - wait: {topic: t, leader: 3}
  - produce: {topic: t, acks: 1, values: [b0, b1, b2]}
  - kill: 3
  - wait: {topic: t, leader: none}
  - start: 3
  - wait: {topic: t, leader: 3}
  - produce: {topic: t, acks: 1, values: [c0, c1, c2]}
  - expect: {topic: t, leader_epoch: 4}
    note: the log is e0[0,2) e2[2,5) e4[5,8)
  - consume: {topic: t, offset: 2, last_epoch: 0, leader_epoch: 4}
    note: the end of e0 is in the leader's log
  - consume: {topic: t, offset: 5, last_epoch: 2, leader_epoch: 4}
    note: the end of e2 is in the leader's log
  - consume: {topic: t, offset: 8, last_epoch: 4, leader_epoch: 4}
    note: the end of e4 is in the leader's log
  - consume:
      topic: t
      offset: 3
      last_epoch: 1
      leader_epoch: 4
      diverging: {epoch: 0, end_offset: 2}
    note: the leader's log has no e1
  - consume:
      topic: t
      offset: 4
      last_epoch: 0
      leader_epoch: 4
      diverging: {epoch: 0, end_offset: 2}
    note: e0 ends before the fetch offset
  - consume:
      topic: t
      offset: 6
      last_epoch: 3
      leader_epoch: 4
      diverging: {epoch: 2, end_offset: 5}
    note: the leader's log has no e3
  - consume:
      topic: t
      offset: 7
      last_epoch: 2
      leader_epoch: 4
      diverging: {epoch: 2, end_offset: 5}
    note: e2 ends before the fetch offset
  - consume:
      topic: t
      offset: 9
      last_epoch: 4
      leader_epoch: 4
      diverging: {epoch: 4, end_offset: 8}
    note: the current epoch ends before the fetch offset
  - consume: {topic: t, offset: 5, last_epoch: 11, leader_epoch: 4, error: OFFSET_OUT_OF_RANGE}
    note: a last fetched epoch beyond the leader's is out of range
