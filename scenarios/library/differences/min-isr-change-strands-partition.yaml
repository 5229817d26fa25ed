version: 1
title: min.insync.replicas changes while a partition is offline
description: |
  All replicas stop cleanly. Kafka clears the ELR and the last known leader when the minimum
  changes, so only an unclean election can end the outage, and it picks b1. Highwater keeps both.
rules: [C06]
variants:
  - {name: highwater, rules: highwater}
  - {name: kafka, rules: kafka}
cluster:
  brokers: 4
  controllers: 1
topics:
  t:
    replicas: [[1, 2, 3]]
    config: {min.insync.replicas: 2}
steps:
  - produce: {topic: t, acks: all, values: [a]}
  - stop: 1
  - wait: {topic: t, leader: 2, isr: [2, 3]}
  - produce: {topic: t, acks: all, values: [b]}
  - stop: 3
  - stop: 2
  - wait: {topic: t, leader: none, elr: [2, 3]}
  - set-config: {topic: t, config: {min.insync.replicas: 1}}
  - start: 1
  - start: 2
  - start: 3
  - wait: {live: [1, 2, 3, 4]}
  - sleep: 3000
    variants: [kafka]
  - expect: {topic: t, leader: none, elr: []}
    variants: [kafka]
    note: every replica is up and intact, but none can lead
  - elect: {topic: t, unclean: true}
    variants: [kafka]
  - wait: {topic: t, isr: [1, 2, 3]}
  - expect: {topic: t, values: [a, b]}
    variants: [highwater]
  - expect: {topic: t, leader: 1, lost: [b]}
    variants: [kafka]
