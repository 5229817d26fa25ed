version: 1
title: The leader crashes before its followers have a record
description: Only the producer's acks differ. With acks=1 an acknowledged record is lost.
cluster:
  brokers: 3
  controllers: 1
variants:
  - {name: one, title: acks=1}
  - {name: all, title: acks=all}
topics:
  orders:
    replicas: [[1, 2, 3]]
    config: {min.insync.replicas: 2}
steps:
  - produce: {topic: orders, values: [m0]}
  - sleep: 1000
  - cut: {from: 1, plane: data}
  - produce: {topic: orders, values: [m1], acks: 1, pending: true}
    variants: [one]
  - produce: {topic: orders, values: [m1], acks: all, pending: true, error: NETWORK_EXCEPTION}
    variants: [all]
  - sleep: 2000
  - kill: 1
  - heal
  - sleep: 3000
  - await-produce
  - produce: {topic: orders, values: [m2]}
  - sleep: 1000
  - start: 1
  - wait: {topic: orders, isr: [1, 2, 3]}
  - expect: {topic: orders, lost: [m1]}
    variants: [one]
  - expect: {topic: orders, lost: []}
    variants: [all]
