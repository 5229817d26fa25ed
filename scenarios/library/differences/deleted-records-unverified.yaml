version: 1
title: draft
description: |
  draft
rules: [C06]
variants:
  - {name: highwater, rules: highwater}
  - {name: kafka, rules: kafka}
cluster:
  brokers: 3
  controllers: 1
topics:
  t:
    replicas: [[1, 2]]
    config: {min.insync.replicas: 1}
steps:
  - produce: {topic: t, acks: all, values: [a]}
