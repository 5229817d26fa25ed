version: 1
title: a lower min.insync.replicas arrives while a record waits to be committed
description: |
  b1 is alone in the ISR, so its record is not committed. The minimum is then lowered to 1.
  Highwater commits the record at once. Kafka reconsiders its high watermark only when a log or
  the partition changes, so consumers wait for the next write.
rules: [H06]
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
  - stop: 2
  - wait: {topic: t, leader: 1, isr: [1]}
  - sleep: 1000
  - produce: {topic: t, acks: 1, values: [a]}
  - set-config: {topic: t, config: {min.insync.replicas: 1}}
  - sleep: 3000
  - consume: {topic: t, values: [a]}
    variants: [highwater]
  - consume: {topic: t, values: []}
    variants: [kafka]
  - produce: {topic: t, acks: all, values: [b]}
  - expect: {topic: t, values: [a, b]}
