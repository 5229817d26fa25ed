version: 1
title: a consumer is redirected to the in-sync replica in its rack
description: |
  The leader redirects a consumer in b2's rack to b2, and returns no records with the redirect. A
  follower never redirects. While b2 is out of the ISR, the leader serves that consumer itself.
  Origin: KIP-392.
aliases: [K01]
rules: [K01, K02, F03]
cluster:
  brokers: 5
  racks: true
topics:
  t:
    replicas: [[1, 2, 3]]
    config: {min.insync.replicas: 1}
steps:
  - wait: {topic: t, leader: 1}
  - produce: {topic: t, acks: all, values: [a0, a1, a2]}
  - wait: {topic: t, node: 2, high_watermark: 3}
  - wait: {topic: t, node: 3, high_watermark: 3}
  - consume: {topic: t, rack: r2, redirect: 2, high_watermark: 3, values: []}
    note: the redirect to b2 has the leader's high watermark and no records
  - consume: {topic: t, node: 2, rack: r2, values: [a0, a1, a2]}
    note: b2 serves the records
  - consume: {topic: t, node: 2, rack: r3, values: [a0, a1, a2]}
    note: b2 also serves consumers in other racks
  - consume: {topic: t, rack: r1, values: [a0, a1, a2]}
    note: the leader serves a consumer in its own rack
  - consume: {topic: t, rack: r5, values: [a0, a1, a2]}
    note: the leader serves a consumer in a rack without a replica
  - consume: {topic: t, rack: r2, version: 10, values: [a0, a1, a2]}
    note: Fetch v10 has no rack id and is not redirected
  - kill: 2
  - wait: {topic: t, isr: [1, 3]}
  - produce: {topic: t, acks: all, values: [b0, b1]}
  - consume: {topic: t, offset: 3, rack: r2, values: [b0, b1]}
    note: the leader serves the consumer while b2 is out of the ISR
  - start: 2
  - wait: {topic: t, isr: [1, 2, 3]}
  - wait: {topic: t, node: 2, high_watermark: 5}
  - consume: {topic: t, offset: 5, rack: r2, redirect: 2}
    note: the consumer is redirected to b2 again, even at the log end
  - consume: {topic: t, node: 2, offset: 3, rack: r2, values: [b0, b1]}
    note: b2 serves the records that it missed
