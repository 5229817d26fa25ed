version: 1
title: a follower must reach the leader's epoch start offset to join the ISR
description: |
  A new leader's high watermark may be stale, so a follower that has reached it can still lack
  committed records. To join the ISR, the follower must also reach the start offset of the leader's
  epoch. Origin: KIP-320.

  b5 is held one record behind when the leader crashes. The simulator asserts on b4's proposals; a
  real cluster shows only the resulting ISR.
aliases: [H05]
rules: [H05, H03, C04]
only: [simulated, real]
cluster:
  brokers: 5
topics:
  t:
    replicas: [[3, 4, 5]]
    config: {min.insync.replicas: 2}
steps:
  - wait: {topic: t, leader: 3}
  - produce: {topic: t, acks: all, values: [a0, a1]}
  - cut: {name: partition, from: 5, plane: data}
  - produce: {topic: t, acks: 1, values: [b]}
  - wait: {topic: t, isr: [3, 4]}
  - wait: {topic: t, node: 3, high_watermark: 3}
  - hold: {name: proposal, message: AlterPartition, from: 3}
  - release: {name: partition}
  - wait: {fault: proposal, hits: 1}
  - hold: {message: Fetch, from: 5, to: 3}
  - sleep: 400
  - produce: {topic: t, acks: 1, values: [c]}
  - wait: {topic: t, node: 4, log_end: 4}
  - kill: 3
  - release: {name: proposal, lost: true}
  - hold: {name: responses, message: "response:Fetch", from: 4, to: 5}
  # Otherwise b5 could fetch from b4 before b4 knows that it is the leader.
  - hold: {name: metadata, message: metadata-stream, to: 5}
  - mark
  - wait: {topic: t, leader: 4}
  - release: {name: metadata}
  - wait: {fault: responses, hits: 1}
  - expect-events: {node: 4, kinds: [FollowerProgressed], events: [b5 fetches at 3]}
    note: b5 fetches from the new leader at offset 3
    only: [simulated]
  - sleep: 500
  - expect: {topic: t, node: 4, high_watermark: 3, log_end: 4}
    note: the new leader's epoch starts above its high watermark
  - expect: {topic: t, node: 5, log_end: 3}
    note: b5 has reached the high watermark but not the epoch start offset
  - expect-events: {node: 4, kinds: [IsrProposed], events: []}
    note: b4 does not propose an ISR expansion
  - expect: {topic: t, isr: [4]}
    note: b5 is not in the ISR
  - release: {name: responses}
  - wait: {topic: t, isr: [4, 5]}
  - expect: {topic: t, node: 5, log_end: 4, timeout_ms: 0}
    note: b5 has the last record when it joins
