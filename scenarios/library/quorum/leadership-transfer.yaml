version: 1
title: the active controller transfers leadership when it shuts down
description: |
  An active controller that shuts down transfers leadership first. The successor does not wait for
  an election timeout, and voters do not reject it for having recently heard from a leader. Kafka
  uses EndQuorumEpoch for this; Highwater uses the raft crate's leadership transfer.
  BeginQuorumEpoch has no counterpart, because a new leader announces itself with its first entries.
  Origin: KIP-595.

  Only the simulator asserts the failover time.
aliases: [Q02]
rules: [Q02, Q04, C03]
cluster:
  brokers: 3
topics:
  t:
    replicas: [[1, 2, 3]]
steps:
  - wait: {topic: t, leader: 1}
  - wait: {controller: any}
    as: old
  - stop: $old
  - expect: {min_controller_epoch: $old.controller_epoch+1, timeout_ms: 99}
    note: the failover does not wait for an election timeout
    only: [simulated]
  - wait: {min_controller_epoch: $old.controller_epoch+1}
    note: another controller is active
    as: new
  - expect: {controller_epoch: $old.controller_epoch+1}
    note: the successor is elected in the next epoch
  - create-topic: {topic: made, replicas: [[$new]], node: $new}
    note: the successor commits metadata changes
  - start: $old
  - wait: {node: $old, metadata_topics: [made, t]}
  - wait: {topic: t, isr: [1, 2, 3]}
  - expect: {controller: $new, controller_epoch: $new.controller_epoch}
    note: the previous controller rejoins without causing an election
