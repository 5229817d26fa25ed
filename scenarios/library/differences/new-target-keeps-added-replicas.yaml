version: 1
title: a reassignment is sent back to the original replicas
description: |
  Kafka keeps its list of replicas to add when the new target adds none. b3 and b4 are then both
  being added and removed, so the reassignment never completes. Highwater completes it at once.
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
    config: {min.insync.replicas: 1}
steps:
  - stop: 4
  - reassign: {topic: t, replicas: [3, 4]}
  - wait: {topic: t, isr: [1, 2, 3]}
  - reassign: {topic: t, replicas: [1, 2]}
  - start: 4
  - wait: {live: [1, 2, 3, 4]}
  - expect: {topic: t, isr: [1, 2]}
    variants: [highwater]
  - wait: {topic: t, isr: [1, 2, 3, 4]}
    variants: [kafka]
  - sleep: 3000
    variants: [kafka]
  - expect: {topic: t, isr: [1, 2, 3, 4]}
    variants: [kafka]
    note: all are in sync, and none is removed
