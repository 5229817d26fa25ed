version: 1
title: a log directory failure affects only the replicas in that directory
description: |
  One of a broker's two log directories fails. Its partitions get new leaders, while those in the
  other directory stay online. The broker must not recreate the lost replica, empty, in the healthy
  directory (KAFKA-16234). After the disk is repaired, the replica resumes from its old log. Origin:
  KIP-112, KIP-858.

  On a real cluster, open files stay writable, and the broker detects the failure when it next has a
  new high watermark to checkpoint. One more record provides that.
aliases: [C08]
rules: [C08, C04, H03]
only: [simulated, real]
cluster:
  brokers: 3
  log_dirs: 2
topics:
  t:
    replicas: [[1, 2, 3]]
steps:
  - create-topic: {topic: other, replicas: [[1, 2, 3]]}
  - wait: {topic: t, leader: 1}
  - produce: {topic: t, acks: all, values: [before]}
  - wait: {topic: t, node: 3, log_end: 1}
  - sleep: 1000
    note: let b1 write its checkpoint
    only: [real]
  - fail-disk: {node: 1, dir: 0}
    note: fail the log directory that holds b1's replica of t
  - produce: {topic: t, acks: all, values: [unnoticed]}
    only: [real]
  - wait: {topic: t, node: 1, role: offline}
    only: [real]
  - produce: {topic: t, acks: all, values: [lost], node: 1, error: KAFKA_STORAGE_ERROR}
    note: b1 cannot append to the failed directory
  - wait: {topic: t, leader: 2}
  - wait: {topic: t, isr: [2, 3]}
  - produce: {topic: t, acks: all, values: [after]}
  - expect: {topic: other, leader: 1, isr: [1, 2, 3]}
    note: the topic in b1's other directory is unaffected
  - sleep: 5000
  - expect: {topic: t, isr: [2, 3]}
    note: b1 does not recreate the replica and rejoin the ISR
  - kill: 1
  - repair-disk: 1
  - start: 1
  - wait: {topic: t, isr: [1, 2, 3]}
  - expect: {topic: t, node: 1, values: [before, after], log_end: 2, timeout_ms: 0}
    note: b1 has every record again
    only: [simulated]
  - expect: {topic: t, node: 1, values: [before, unnoticed, after], log_end: 3, timeout_ms: 0}
    note: b1 has every record again
    only: [real]
