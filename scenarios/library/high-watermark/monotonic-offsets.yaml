version: 1
title: the latest offset never moves backwards across a leader change
description: |
  A new leader's high watermark may trail the previous leader's. Until it catches up, the leader
  refuses to return the latest offset, which would otherwise move backwards. Origin: KIP-207.

  This state lasts one round trip, so the scenario holds fetches to observe it. b4 misses the last
  high watermark because its fetch is delayed at the old leader; the long
  `replica.fetch.wait.max.ms` keeps it so on a real cluster.
aliases: [H02]
rules: [H02, H03, C04]
only: [simulated, real]
cluster:
  brokers: 5
  config: {replica.fetch.wait.max.ms: 4000, replica.lag.time.max.ms: 5000}
topics:
  t:
    replicas: [[3, 4, 5]]
    config: {min.insync.replicas: 1}
steps:
  - wait: {topic: t, leader: 3}
  - produce: {topic: t, acks: all, values: [a0, a1, a2]}
  - wait: {topic: t, node: 4, high_watermark: 3}
  - wait: {topic: t, node: 5, high_watermark: 3}
  - produce: {topic: t, acks: all, values: [b0, b1, b2]}
  - wait: {topic: t, node: 4, log_end: 6}
  - expect: {topic: t, node: 3, high_watermark: 6, timeout_ms: 0}
    note: b3 exposes high watermark 6 to consumers
  - expect: {topic: t, node: 4, high_watermark: 3, log_end: 6, timeout_ms: 0}
    note: b4 has all six records, but its high watermark is still 3
  - kill: 3
  - hold: {name: fetches, message: Fetch, from: 5, to: 4}
  - wait: {topic: t, leader: 4}
  - list-offsets: {topic: t, at: latest, leader_epoch: 1, error: OFFSET_NOT_AVAILABLE}
    note: the new leader withholds the latest offset
  - list-offsets: {topic: t, at: latest, leader_epoch: 1, version: 4, error: LEADER_NOT_AVAILABLE}
    note: older clients get a retriable error that they understand
  - list-offsets: {topic: t, at: earliest, leader_epoch: 1, offset: 0}
    note: the earliest offset is still available
  - consume: {topic: t, offset: 5, values: []}
    note: a fetch between the high watermark and the log end is empty, without an error
  - consume: {topic: t, offset: 7, error: OFFSET_OUT_OF_RANGE}
    note: a fetch beyond the log end is out of range
  - release: {name: fetches}
  - wait: {topic: t, node: 4, high_watermark: 6}
  - list-offsets: {topic: t, at: latest, leader_epoch: 1, offset: 6}
    note: the latest offset is 6 again
