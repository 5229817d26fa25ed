version: 1
title: brokers validate the leader epoch before checking leadership
description: |
  Leaders and followers validate a request's current leader epoch first. An older epoch gets
  FENCED_LEADER_EPOCH and a newer one UNKNOWN_LEADER_EPOCH. Only then is leadership checked
  (NOT_LEADER_OR_FOLLOWER). From Fetch v11, consumers may read from a follower. Origin: KIP-320,
  KIP-392.
aliases: [E01]
rules: [E01, K02, F03]
cluster:
  brokers: 3
topics:
  t:
    replicas: [[3, 2, 1]]
steps:
  - wait: {topic: t, leader: 3}
  - produce: {topic: t, acks: all, values: [m0]}
  - kill: 3
  - wait: {topic: t, leader: 2}
  - start: 3
  - wait: {topic: t, isr: [1, 2, 3]}
  - produce: {topic: t, acks: all, values: [m1]}
  - wait: {topic: t, node: 1, high_watermark: 2}
    as: now
  # Without an epoch.
  - consume: {topic: t, node: 2}
  - list-offsets: {topic: t, node: 2, at: earliest}
  - epoch-end: {topic: t, node: 2, epoch: 0}
    note: the leader accepts a request without an epoch
  - consume: {topic: t, node: 1, version: 10, error: NOT_LEADER_OR_FOLLOWER}
  - list-offsets: {topic: t, node: 1, at: earliest, error: NOT_LEADER_OR_FOLLOWER}
  - epoch-end: {topic: t, node: 1, epoch: 0, error: NOT_LEADER_OR_FOLLOWER}
    note: the follower checks only leadership
  - consume: {topic: t, node: 1}
    note: from Fetch v11, the follower responds as the leader does
  # With the current epoch.
  - consume: {topic: t, node: 2, leader_epoch: $now.leader_epoch}
  - list-offsets: {topic: t, node: 2, at: earliest, leader_epoch: $now.leader_epoch}
  - epoch-end: {topic: t, node: 2, epoch: 0, leader_epoch: $now.leader_epoch}
    note: the leader accepts its current epoch
  - consume:
      {topic: t, node: 1, version: 10, leader_epoch: $now.leader_epoch,
       error: NOT_LEADER_OR_FOLLOWER}
  - list-offsets:
      {topic: t, node: 1, at: earliest, leader_epoch: $now.leader_epoch,
       error: NOT_LEADER_OR_FOLLOWER}
  - epoch-end:
      {topic: t, node: 1, epoch: 0, leader_epoch: $now.leader_epoch, error: NOT_LEADER_OR_FOLLOWER}
    note: the follower accepts the epoch, then checks leadership
  - consume: {topic: t, node: 1, leader_epoch: $now.leader_epoch}
    note: from Fetch v11, the follower responds as the leader does
  # With an older epoch.
  - consume: {topic: t, node: 2, leader_epoch: $now.leader_epoch-1, error: FENCED_LEADER_EPOCH}
  - list-offsets:
      {topic: t, node: 2, at: earliest, leader_epoch: $now.leader_epoch-1,
       error: FENCED_LEADER_EPOCH}
  - epoch-end:
      {topic: t, node: 2, epoch: 0, leader_epoch: $now.leader_epoch-1, error: FENCED_LEADER_EPOCH}
    note: the leader fences an older epoch
  - consume:
      {topic: t, node: 1, version: 10, leader_epoch: $now.leader_epoch-1,
       error: FENCED_LEADER_EPOCH}
  - list-offsets:
      {topic: t, node: 1, at: earliest, leader_epoch: $now.leader_epoch-1,
       error: FENCED_LEADER_EPOCH}
  - epoch-end:
      {topic: t, node: 1, epoch: 0, leader_epoch: $now.leader_epoch-1, error: FENCED_LEADER_EPOCH}
    note: the follower fences it before it checks leadership
  - consume: {topic: t, node: 1, leader_epoch: $now.leader_epoch-1, error: FENCED_LEADER_EPOCH}
    note: from Fetch v11, the follower responds as the leader does
  # With a newer epoch.
  - consume: {topic: t, node: 2, leader_epoch: $now.leader_epoch+1, error: UNKNOWN_LEADER_EPOCH}
  - list-offsets:
      {topic: t, node: 2, at: earliest, leader_epoch: $now.leader_epoch+1,
       error: UNKNOWN_LEADER_EPOCH}
  - epoch-end:
      {topic: t, node: 2, epoch: 0, leader_epoch: $now.leader_epoch+1, error: UNKNOWN_LEADER_EPOCH}
    note: the leader does not know a newer epoch
  - consume:
      {topic: t, node: 1, version: 10, leader_epoch: $now.leader_epoch+1,
       error: UNKNOWN_LEADER_EPOCH}
  - list-offsets:
      {topic: t, node: 1, at: earliest, leader_epoch: $now.leader_epoch+1,
       error: UNKNOWN_LEADER_EPOCH}
  - epoch-end:
      {topic: t, node: 1, epoch: 0, leader_epoch: $now.leader_epoch+1, error: UNKNOWN_LEADER_EPOCH}
    note: the follower rejects it before it checks leadership
  - consume: {topic: t, node: 1, leader_epoch: $now.leader_epoch+1, error: UNKNOWN_LEADER_EPOCH}
    note: from Fetch v11, the follower responds as the leader does
