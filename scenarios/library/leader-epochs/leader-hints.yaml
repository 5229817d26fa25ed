version: 1
title: leadership errors include the current leader
description: |
  A response with a leadership error includes the current leader and its endpoint, which saves the
  client a Metadata request. Older versions have no field for this. Origin: KIP-951.
aliases: [E04]
rules: [E04, E01]
cluster:
  brokers: 3
topics:
  t:
    replicas: [[2, 3, 1]]
steps:
  - wait: {topic: t, leader: 2}
    as: old
  - produce: {topic: t, acks: all, values: [m0]}
  - kill: 2
  - wait: {topic: t, leader: 3}
    as: new
  # This write ensures that b1 is following b3.
  - produce: {topic: t, acks: all, values: [m1]}
  - produce:
      topic: t
      node: 1
      values: [m2]
      error: NOT_LEADER_OR_FOLLOWER
      current_leader: {node: 3, epoch: $new.leader_epoch}
    note: the Produce response names b3 as the leader
  - consume:
      topic: t
      version: 16
      leader_epoch: $old.leader_epoch
      error: FENCED_LEADER_EPOCH
      current_leader: {node: 3, epoch: $new.leader_epoch}
    note: a fetch with a stale epoch gets the leader and its endpoint
  - consume:
      topic: t
      version: 15
      leader_epoch: $old.leader_epoch
      error: FENCED_LEADER_EPOCH
      current_leader: {node: -1, epoch: -1}
    note: Fetch v15 gets only the error
