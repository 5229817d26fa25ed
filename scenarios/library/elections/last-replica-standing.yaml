version: 1
title: a replica joins the ELR only if the ISR falls below min.insync.replicas
description: |
  Two of three replicas crash, leaving the ISR below `min.insync.replicas`. Nothing more is
  committed, so the replica that left last stays eligible until it registers again after its unclean
  shutdown. It then catches up like any other follower. Origin: KIP-966.
aliases: [C06-standing]
rules: [C06, H06, C01]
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
  - wait: {topic: t, isr: [3, 5]}
  - wait: {topic: t, elr: [], last_known: []}
  - kill: 5
  - wait: {topic: t, isr: [3]}
  - wait: {topic: t, elr: [5], last_known: []}
  - produce: {topic: t, acks: 1, values: [b0, b1, b2]}
  - produce: {topic: t, acks: all, values: [c], node: 3, error: NOT_ENOUGH_REPLICAS}
    note: acks=all is rejected
  - expect: {topic: t, node: 3, high_watermark: 2, log_end: 5}
    note: the high watermark does not advance
  - consume: {topic: t, values: [a0, a1]}
    note: a consumer reads only the committed records
  - start: 5
  - wait: {topic: t, isr: [3, 5]}
  - wait: {topic: t, elr: [], last_known: []}
  - wait: {topic: t, node: 3, high_watermark: 5}
  - consume: {topic: t, values: [a0, a1, b0, b1, b2]}
    note: the remaining records are committed once b5 rejoins
