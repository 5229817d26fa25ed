version: 1
title: a broker that missed its removal becomes a replica again
description: |
  b2 is down while the partition moves away from it, so it sets its log aside as a stray when it
  returns. It is added again during an outage, and elected uncleanly. In Kafka it starts with an
  empty log. Highwater restores the stray.
rules: [C07, C05]
variants:
  - {name: highwater, rules: highwater}
  - {name: kafka, rules: kafka}
cluster:
  brokers: 4
  controllers: 1
topics:
  t:
    replicas: [[1, 2]]
    config: {min.insync.replicas: 1}
steps:
  - produce: {topic: t, acks: all, values: [a]}
  - stop: 2
  - reassign: {topic: t, replicas: [1]}
  - start: 2
  - wait: {live: [1, 2, 3, 4]}
  - stop: 1
  - wait: {topic: t, leader: none}
  - reassign: {topic: t, replicas: [2, 1]}
  - sleep: 2000
  - elect: {topic: t, unclean: true}
  - wait: {topic: t, leader: 2}
  - start: 1
  - wait: {topic: t, isr: [1, 2]}
  - expect: {topic: t, values: [a]}
    variants: [highwater]
  - expect: {topic: t, lost: [a]}
    variants: [kafka]
