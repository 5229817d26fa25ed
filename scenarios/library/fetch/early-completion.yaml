version: 1
title: a delayed fetch completes early on a leader change or topic deletion
description: |
  A delayed fetch completes without waiting for its timeout when the broker loses leadership, the
  fetch's leader epoch is fenced, or the topic is deleted.
aliases: [F04]
rules: [F04, E01, F02]
cluster:
  brokers: 3
topics:
  t:
    replicas: [[1, 2, 3]]
steps:
  - wait: {topic: t, leader: 1}
  - produce: {topic: t, acks: all, values: [m0]}
  - kill: 1
  - wait: {topic: t, leader: 2}
  - start: 1
  - wait: {topic: t, isr: [1, 2, 3]}
    as: old
  - consume: {topic: t, offset: 1, pending: true, version: 10, error: NOT_LEADER_OR_FOLLOWER}
  - consume:
      topic: t
      offset: 1
      pending: true
      leader_epoch: $old.leader_epoch
      error: FENCED_LEADER_EPOCH
  - elect: {topic: t}
    note: the election moves leadership back to b1
  - await-consume:
    note: the v10 fetch fails because it requires the leader
  - await-consume:
    note: the fetch with the previous leader epoch is fenced
  - wait: {topic: t, leader: 1}
  - consume: {topic: t, offset: 1, pending: true, values: [m1]}
  - produce: {topic: t, acks: all, values: [m1]}
  - await-consume:
    note: a new record completes a delayed fetch
  - consume: {topic: t, offset: 2, pending: true, error: UNKNOWN_TOPIC_OR_PARTITION}
  - delete-topic: {topic: t}
  - await-consume:
    note: deleting the topic completes a delayed fetch with an error
