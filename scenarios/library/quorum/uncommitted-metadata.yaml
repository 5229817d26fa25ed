version: 1
title: a metadata change that never reached a majority is discarded
description: |
  An isolated active controller appends a metadata record that it cannot replicate. The majority
  elects a successor and commits different records. On reconnecting, the old leader discards its
  record, which was never acknowledged. Origin: KIP-595.

  A real broker would retry the request after the network heals.
aliases: [Q05]
rules: [Q05, Q03, Q07]
only: [simulated]
cluster:
  brokers: 3
topics:
  t:
    replicas: [[1, 2, 3]]
steps:
  - wait: {topic: t, leader: 1}
  - wait: {controller: any}
    as: old
  - cut: {from: $old, plane: control}
  - create-topic: {topic: lost, replicas: [[$old]], node: $old, error: REQUEST_TIMED_OUT}
    note: the isolated controller does not acknowledge the change
  - wait: {min_controller_epoch: $old.controller_epoch+1}
    note: another controller is active
    as: new
  - create-topic: {topic: kept, replicas: [[$new]], node: $new}
    note: the majority commits a different change
  - heal
  - wait: {node: $old, metadata_topics: [kept, t]}
  - wait: {topic: t, isr: [1, 2, 3]}
  - expect: {node: 1, metadata_topics: [kept, t]}
  - expect: {node: 2, metadata_topics: [kept, t]}
  - expect: {node: 3, metadata_topics: [kept, t]}
    note: the uncommitted topic is absent from every broker's metadata
