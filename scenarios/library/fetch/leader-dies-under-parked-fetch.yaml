version: 1
title: a long-polling consumer survives the death of the leader
description: |
  The leader is killed while consumers long-poll it and a follower. Neither waits for its timeout:
  the first loses its connection, and the second is fenced by the election. The consumer then
  resumes at its offset on the new leader, without a gap or a duplicate.

  A broker's delayed fetches include one for each of its followers. Apache Kafka does not report
  their number, so there a request only gets time to arrive, and the fetch on the follower is
  omitted.
rules: [F02, F04, E01, C04]
cluster:
  brokers: 3
topics:
  t:
    replicas: [[1, 2, 3]]
steps:
  - wait: {topic: t, leader: 1}
  - produce: {topic: t, acks: all, values: [m0]}
  - wait: {topic: t, node: 2, high_watermark: 1}
    as: old
  - consume:
      topic: t
      offset: 1
      pending: true
      leader_epoch: $old.leader_epoch
      last_epoch: $old.leader_epoch
      error: NETWORK_EXCEPTION
  - wait: {node: 1, delayed_fetches: 3}
    note: the consumer's fetch is parked on b1
    only: [simulated, real]
  - consume:
      topic: t
      node: 2
      offset: 1
      pending: true
      leader_epoch: $old.leader_epoch
      last_epoch: $old.leader_epoch
      error: FENCED_LEADER_EPOCH
    only: [simulated, real]
  - wait: {node: 2, delayed_fetches: 1}
    note: the other consumer's fetch is parked on b2
    only: [simulated, real]
  - sleep: 300
    only: [kafka]
  - kill: 1
  - await-consume:
    note: the connection to b1 closes without a response
  - wait: {topic: t, leader: 2}
    as: new
  - await-consume:
    note: the election completes the fetch that was parked on b2
    only: [simulated, real]
  - consume:
      topic: t
      offset: 1
      pending: true
      leader_epoch: $new.leader_epoch
      last_epoch: $old.leader_epoch
      high_watermark: 2
      values: [m1]
  - wait: {node: 2, delayed_fetches: 2}
    note: the consumer's fetch is parked on b2
    only: [simulated, real]
  - sleep: 300
    only: [kafka]
  - produce: {topic: t, acks: all, values: [m1], offset: 1}
  - await-consume:
    note: the next record completes the fetch on the new leader, without a divergence
  - start: 1
  - wait: {topic: t, isr: [1, 2, 3]}
  - expect: {topic: t, node: 1, log_end: 2, values: [m0, m1]}
    note: b1 has both records
