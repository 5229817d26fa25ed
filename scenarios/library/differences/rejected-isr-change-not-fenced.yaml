version: 1
title: a delayed copy of a rejected ISR change reaches the controller
description: |
  b1's request to add b2 to the ISR times out, and its retry is rejected because b2 is fenced. b1
  then commits alone. Kafka accepts the first request once b2 is unfenced, and elects b2 without
  that record. Highwater bumps the partition epoch with the rejection, which fences that request.
rules: [H13, H10, H03]
only: [simulated]
variants:
  - {name: highwater, rules: highwater}
  - {name: kafka, rules: kafka, expect_violation: true}
cluster:
  brokers: 4
  controllers: 1
  config: {controller.quorum.request.timeout.ms: 60000}
topics:
  t:
    replicas: [[1, 2]]
    config: {min.insync.replicas: 1}
steps:
  - produce: {topic: t, acks: all, values: [a]}
  - stop: 2
  - wait: {topic: t, isr: [1]}
  - hold: {name: proposal, message: AlterPartition, from: 1}
  - start: 2
  - wait: {fault: proposal, hits: 1}
  - cut: {from: 2, plane: data}
  - run-task: {task: repeat-alter-partition, node: 1}
    note: b1's request to add b2 times out, and b1 sends it again
  - hold: {name: heartbeats, message: heartbeat, from: 2}
  - wait: {live: [1, 3, 4]}
  - deliver: {message: AlterPartition, from: 1}
    note: the controller rejects the retry, because b2 is fenced
  - produce: {topic: t, acks: all, values: [b]}
  - release: {name: heartbeats}
  - wait: {live: [1, 2, 3, 4]}
  - deliver: {message: AlterPartition, from: 1, abandoned: true}
    note: the first request arrives
  - expect: {topic: t, isr: [1]}
    variants: [highwater]
  - expect: {topic: t, isr: [1, 2]}
    variants: [kafka]
    note: b2 is in the ISR without b
  - stop: 1
  - heal
  - start: 1
  - wait: {topic: t, isr: [1, 2]}
  - expect: {topic: t, leader: 1, values: [a, b]}
    variants: [highwater]
  - expect: {topic: t, leader: 2, lost: [b]}
    variants: [kafka]
    note: b1 stopped cleanly, and has truncated a committed record
