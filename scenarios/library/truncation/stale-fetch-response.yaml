version: 1
title: a follower discards a fetch response from a previous leader epoch
description: |
  A fetch response is delayed across an epoch change that keeps the same leader. Its offset still
  matches, but it belongs to the follower's previous fetch state and must be discarded. Origin:
  KAFKA-13266.

  A second topic keeps the connection open; otherwise the response would be lost with it. Only the
  simulator asserts b2's follower transition.
aliases: [T10]
rules: [T10, T07, C07]
only: [simulated, real]
cluster:
  brokers: 3
topics:
  t:
    replicas: [[1, 2, 3]]
    config: {min.insync.replicas: 1}
steps:
  - create-topic: {topic: other, replicas: [[1, 2]]}
  - wait: {topic: t, leader: 1}
  - produce: {topic: t, acks: all, values: [a0, a1]}
  - wait: {topic: t, node: 2, high_watermark: 2}
  - hold: {name: late, message: "response:Fetch", from: 1, to: 2}
  - produce: {topic: t, acks: 1, values: [b0, b1]}
  - wait: {fault: late, hits: 1}
  - mark
  # Removing b3 bumps the leader epoch, while b1 remains the leader.
  - reassign: {topic: t, replicas: [1, 2]}
  - wait: {topic: t, node: 3, has_log: false}
  - sleep: 600
    note: b2 may receive the new metadata slightly later
  - expect-events: {node: 2, kinds: [BecameFollower], events: [follow b1 e1]}
    note: b2 restarts fetching in the new epoch
    only: [simulated]
  - hold: {name: newer, message: "response:Fetch", from: 1, to: 2}
  - release: {name: late}
  - sleep: 50
  - expect: {topic: t, node: 2, log_end: 2}
    note: b2 appends nothing from the stale response
  - release: {name: newer}
  - wait: {topic: t, node: 2, high_watermark: 4}
  - expect: {topic: t, node: 2, values: [a0, a1, b0, b1], log_end: 4}
    note: b2 gets the records with a new fetch
