version: 1
title: nothing is committed while the ISR is below min.insync.replicas
description: |
  While the ISR is below `min.insync.replicas`, the high watermark does not advance, whatever the
  producer's acks. An acks=all write is rejected before it is appended. Origin: KIP-966.
aliases: [H06]
rules: [H06, H07, C01]
cluster:
  brokers: 5
topics:
  t:
    replicas: [[3, 4, 5]]
    config: {min.insync.replicas: 2}
steps:
  - wait: {topic: t, leader: 3}
  - produce: {topic: t, acks: all, values: [a0, a1]}
  - kill: 4
  - kill: 5
  - wait: {topic: t, isr: [3]}
  - produce: {topic: t, acks: 1, values: [b0, b1, b2], offset: 2}
    note: acks=1 is accepted
  - sleep: 1000
  - expect: {topic: t, node: 3, high_watermark: 2, log_end: 5}
    note: the acks=1 records are not committed
  - produce: {topic: t, acks: all, values: [c], node: 3, error: NOT_ENOUGH_REPLICAS}
    note: acks=all is rejected
  - expect: {topic: t, node: 3, log_end: 5}
    note: the rejected record is not appended
  - consume: {topic: t, values: [a0, a1]}
    note: a consumer reads only the committed records
  - start: 4
  - wait: {topic: t, isr: [3, 4]}
  - wait: {topic: t, node: 3, high_watermark: 5}
  - consume: {topic: t, values: [a0, a1, b0, b1, b2]}
    note: the remaining records are committed once b4 rejoins
