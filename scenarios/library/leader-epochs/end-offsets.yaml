version: 1
title: OffsetForLeaderEpoch returns the largest epoch not above the requested one
description: |
  OffsetForLeaderEpoch returns the largest known epoch that is not above the requested one. That
  epoch ends where the next begins, or at the log end offset. A future or undefined epoch returns
  -1.

  The single replica is restarted twice, so its log has epochs 0, 2 and 4.
aliases: [E02]
rules: [E02, T05]
cluster:
  brokers: 3
topics:
  t:
    replicas: [[3]]
steps:
  - wait: {topic: t, leader: 3}
  - produce: {topic: t, acks: all, values: [a0, a1, a2, a3]}
  - kill: 3
  - wait: {topic: t, leader: none}
  - start: 3
  - wait: {topic: t, leader: 3}
  - produce: {topic: t, acks: all, values: [b0, b1, b2, b3, b4, b5]}
  - kill: 3
  - wait: {topic: t, leader: none}
  - start: 3
  - wait: {topic: t, leader: 3}
  - produce: {topic: t, acks: all, values: [c0, c1, c2, c3, c4]}
  - expect: {topic: t, leader_epoch: 4}
    note: the log is e0[0,4) e2[4,10) e4[10,15)
  - epoch-end: {topic: t, epoch: 4, leader_epoch: 4, found: {epoch: 4, end_offset: 15}}
    note: the current epoch ends at the log end offset
  - epoch-end: {topic: t, epoch: 2, leader_epoch: 4, found: {epoch: 2, end_offset: 10}}
    note: an earlier epoch ends where the next begins
  - epoch-end: {topic: t, epoch: 3, leader_epoch: 4, found: {epoch: 2, end_offset: 10}}
    note: the closest known epoch below e3 is e2
  - epoch-end: {topic: t, epoch: 1, leader_epoch: 4, found: {epoch: 0, end_offset: 4}}
    note: the closest known epoch below e1 is e0
  - epoch-end: {topic: t, epoch: 9, leader_epoch: 4, found: {epoch: -1, end_offset: -1}}
    note: a future epoch returns -1
  - epoch-end: {topic: t, epoch: -1, leader_epoch: 4, found: {epoch: -1, end_offset: -1}}
    note: an undefined epoch returns -1
