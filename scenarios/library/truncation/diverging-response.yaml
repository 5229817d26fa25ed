version: 1
title: a follower ignores the high watermark in a diverging fetch response
description: |
  A former leader rejoins as a follower with uncommitted records. The response that reports the
  divergence also carries the new leader's high watermark. Adopting it before truncating would
  expose the divergent records to consumers. Origin: KAFKA-14704.

  b2 is partitioned from the controllers, so it keeps appending as a zombie leader.
aliases: [T08]
rules: [T08, C01, T05]
only: [simulated, real]
cluster:
  brokers: 3
topics:
  t:
    replicas: [[2, 3, 1]]
    config: {min.insync.replicas: 1}
steps:
  - wait: {topic: t, leader: 2}
  - produce: {topic: t, acks: all, values: [kept]}
  - cut: {from: 2, plane: control}
  - wait: {topic: t, leader: 3}
  - produce: {topic: t, acks: 1, values: [lost0, lost1, lost2], node: 2}
    note: the zombie leader b2 still accepts acks=1
  - produce: {topic: t, acks: all, values: [new0, new1]}
  - mark
  - heal
  - wait: {topic: t, isr: [1, 2, 3]}
  - wait: {topic: t, node: 2, high_watermark: 3}
  - expect-events:
      node: 2
      kinds: [Truncated, HighWatermarkMoved]
      events: ["truncate 4->1"]
      more: true
    note: b2 truncates before it advances its high watermark
    only: [simulated]
  - expect: {topic: t, node: 2, values: [kept, new0, new1], log_end: 3}
    note: b2's log matches the new leader's
