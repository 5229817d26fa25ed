version: 1
title: an eligible leader replica (ELR) is elected without losing committed records
description: |
  The high watermark cannot advance while the ISR is below `min.insync.replicas`, so a replica that
  leaves such an ISR has every committed record. Both brokers shut down in turn. The first to return
  is elected although it was not the last leader; the record that only the other has was never
  committed. Origin: KIP-966.
aliases: [C06]
rules: [C06, C03, H06]
cluster:
  brokers: 5
topics:
  t:
    replicas: [[4, 5]]
    config: {min.insync.replicas: 2}
steps:
  - wait: {topic: t, leader: 4}
  - produce: {topic: t, acks: all, values: [m0]}
  - stop: 5
  - wait: {topic: t, isr: [4]}
  - wait: {topic: t, elr: [5], last_known: []}
  - produce: {topic: t, acks: 1, values: [alone]}
  - stop: 4
  - wait: {topic: t, leader: none}
  - wait: {topic: t, isr: []}
  - wait: {topic: t, elr: [4, 5], last_known: [4]}
  - expect: {topic: t, leader_epoch: 1}
    note: the partition went offline in e1
  - start: 5
  - wait: {topic: t, leader: 5}
  - expect: {topic: t, leader_epoch: 2, isr: [5]}
    note: b5 is the leader in the next epoch and the only ISR member
  - wait: {topic: t, elr: [4], last_known: []}
  - produce: {topic: t, acks: 1, values: [m1]}
  - start: 4
  - wait: {topic: t, isr: [4, 5]}
  - wait: {topic: t, elr: [], last_known: []}
  - wait: {topic: t, node: 5, high_watermark: 2}
  - consume: {topic: t, values: [m0, m1]}
    note: the committed records survive and the uncommitted one is gone
