version: 1
title: a reassignment is cancelled while an added replica holds one of two copies
description: |
  b1 and the added b3 have committed a record. Kafka removes b3 at once, so one wiped disk destroys
  the last copy. Highwater keeps b3 until b2 is in sync.
rules: [C07]
variants:
  - {name: highwater, rules: highwater}
  - {name: kafka, rules: kafka}
cluster:
  brokers: 4
  controllers: 1
topics:
  t:
    replicas: [[1, 2]]
    config: {min.insync.replicas: 2}
steps:
  - stop: 4
  - reassign: {topic: t, replicas: [3, 4]}
  - wait: {topic: t, isr: [1, 2, 3]}
  - stop: 2
  - wait: {topic: t, isr: [1, 3]}
  - produce: {topic: t, acks: all, values: [a]}
  - cancel-reassignment: {topic: t}
  - expect: {topic: t, isr: [1, 3]}
    variants: [highwater]
  - wait: {topic: t, isr: [1]}
    variants: [kafka]
  - wipe: 1
  - wait: {live: [3]}
  - start: 2
  - start: 1
  - wait: {live: [1, 2, 3]}
  - elect: {topic: t, unclean: true}
    variants: [kafka]
    note: b3 is still in the ELR, so no other election is possible
  - wait: {topic: t, isr: [1, 2]}
  - expect: {topic: t, values: [a]}
    variants: [highwater]
  - expect: {topic: t, lost: [a]}
    variants: [kafka]
