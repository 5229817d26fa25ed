version: 1
title: a fetch session repeats a partition error and reports when it clears
description: |
  A fetch session survives a leader change. Every response repeats the partition's error until the
  consumer sends the new leader epoch. The next response then includes the partition even without
  new data, to signal that the error has cleared. Origin: KIP-227.
aliases: [S04]
rules: [S04, S01, E01]
cluster:
  brokers: 3
topics:
  t:
    replicas: [[1, 2, 3]]
x-polls:
  - &old {topic: t, node: 2, session: true, max_wait_ms: 0, leader_epoch: $old.leader_epoch}
  - &new {topic: t, node: 2, session: true, max_wait_ms: 0, leader_epoch: $new.leader_epoch}
steps:
  - wait: {topic: t, leader: 1}
  - produce: {topic: t, acks: all, values: [m0]}
  - kill: 1
  - wait: {topic: t, leader: 2}
  - start: 1
  - wait: {topic: t, isr: [1, 2, 3]}
  - wait: {topic: t, node: 2, high_watermark: 1}
    as: old
  - poll: {<<: *old, values: [m0]}
  - poll: {<<: *old, requested_partitions: 1, returned_partitions: 0}
    note: the consumer sends its new position
  - poll: {<<: *old, requested_partitions: 0, returned_partitions: 0}
    note: an unchanged partition is omitted
  - elect: {topic: t}
    note: the election moves leadership back to b1
  - wait: {topic: t, leader: 1}
    as: new
  - wait: {topic: t, node: 2, role: follower, high_watermark: 1}
  - poll: {<<: *old, requested_partitions: 0, returned_partitions: 1, error: FENCED_LEADER_EPOCH}
    note: the stale leader epoch is fenced
  - poll: {<<: *old, requested_partitions: 0, returned_partitions: 1, error: FENCED_LEADER_EPOCH}
    note: the next response repeats the error
  - poll: {<<: *new, returned_partitions: 1, values: []}
    note: with the new leader epoch, the partition is returned without an error
  - poll: {<<: *new, requested_partitions: 0, returned_partitions: 0}
    note: the following response omits the partition again
