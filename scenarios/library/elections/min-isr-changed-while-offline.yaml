version: 1
title: a partition whose min.insync.replicas changes while it is offline elects a complete log
description: |
  All replicas stop, and the minimum changes. Nothing can commit without a leader, so the eligible
  leader replicas remain complete. Apache Kafka 4.4.0 forgets them and the last known leader, and
  fails this scenario: only an unclean election, which picks b1, gives the partition a leader.
aliases: [C06-min-isr]
rules: [C06, C09]
cluster:
  brokers: 4
  controllers: 1
topics:
  t:
    replicas: [[1, 2, 3]]
    config: {min.insync.replicas: 2}
steps:
  - wait: {topic: t, leader: 1}
  - produce: {topic: t, acks: all, values: [a]}
  - stop: 1
  - wait: {topic: t, leader: 2, isr: [2, 3]}
  - produce: {topic: t, acks: all, values: [b]}
  - stop: 3
  - stop: 2
  - wait: {topic: t, leader: none, elr: [2, 3], last_known: [2]}
  - set-config: {topic: t, config: {min.insync.replicas: 1}}
  - start: 1
  - expect: {topic: t, leader: none}
    note: b1 lacks a committed record
  - start: 2
  - wait: {topic: t, leader: 2}
  - start: 3
  - wait: {topic: t, isr: [1, 2, 3]}
  - consume: {topic: t, values: [a, b]}
