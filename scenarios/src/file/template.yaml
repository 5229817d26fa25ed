# yaml-language-server: $schema=scenario.schema.json
#
# Run this file with `highwater scenario run FILE`. Add --real to use real processes.
version: 1
title: An acknowledged record survives a leader crash
cluster:
  brokers: 3
  preset: fast
topics:
  orders:
    replicas: [[1, 2, 3]]
    config: {min.insync.replicas: 2}
steps:
  - produce: {topic: orders, acks: all, values: [a, b]}
  - kill: leader:orders
  - wait: {topic: orders, not_leader: 1}
  - produce: {topic: orders, acks: all, values: [c]}
  - start: 1
  - wait: {topic: orders, isr: [1, 2, 3]}
  - expect: {topic: orders, node: 1, values: [a, b, c]}
    note: the old leader has caught up
  - expect: {topic: orders, lost: []}
    note: no acknowledged record is lost
