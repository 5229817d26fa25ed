version: 1
title: an unclean election has an empty and a complete replica to choose from
description: |
  b1 has a new disk, b3 has crashed with its log intact, and the last leader stays down. Kafka's
  unclean election picks b1, the first live replica. Highwater picks b3.
rules: [C05, C09]
variants:
  - {name: highwater, rules: highwater}
  - {name: kafka, rules: kafka}
cluster:
  brokers: 4
  controllers: 1
topics:
  t:
    replicas: [[1, 2, 3]]
    config: {min.insync.replicas: 1}
steps:
  - produce: {topic: t, acks: all, values: [a]}
  - wipe: 1
  - wait: {topic: t, leader: 2, isr: [2, 3]}
  - kill: 3
  - wait: {topic: t, isr: [2]}
  - kill: 2
  - wait: {topic: t, leader: none}
  - start: 1
  - start: 3
  - wait: {live: [1, 3, 4]}
  - sleep: 2000
  - elect: {topic: t, unclean: true}
  - wait: {topic: t, isr: [1, 3]}
  - expect: {topic: t, leader: 3, values: [a]}
    variants: [highwater]
  - expect: {topic: t, leader: 1, lost: [a]}
    variants: [kafka]
