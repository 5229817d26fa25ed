# Every action and key of format version 1. Files like this one must keep working: never edit it to
# make a test pass. Put later additions to the format in another file of this directory.
version: 1
title: Every action and key of version 1
description: |
  The simulator runs the steps without `only`.
  The others are only parsed.
rules: [T01]
aliases: [everything]
only: [simulated, real]
cluster:
  brokers: 3
  controllers: 1
  preset: fast
  config: {log.retention.ms: 86400000}
  log_dirs: 2
  racks: true
topics:
  orders:
    replicas: [[1, 2, 3]]
    config: {min.insync.replicas: 2}
  clicks:
    partitions: 2
    replication_factor: 3
steps:
  # Records
  - produce: {topic: orders, partition: 0, values: [1.10, 007, no], acks: all, offset: 0}
    note: values keep their text
  - produce: {topic: orders, node: 2, values: [x], error: NOT_LEADER_OR_FOLLOWER, timeout_ms: 5000}
  - produce: {topic: clicks, partition: 1, acks: 1, values: [click]}
  - read-replica: {topic: orders, partition: 0, node: 2}
  - expect:
      topic: orders
      partition: 0
      node: 1
      leader: 1
      not_leader: 2
      leader_epoch: 0
      isr: [1, 2, 3]
      elr: []
      role: leader
      log_start: 0
      log_end: 3
      high_watermark: 3
      last_stable_offset: 3
      values: ["1.10", "007", "no"]
      lost: []
      duplicated: []
      controller: 3000
      live: [1, 2, 3]
      timeout_ms: 5000
  - set-config: {topic: orders, config: {retention.ms: 3600000}}

  # Processes
  - kill: 3
  - wait: {topic: orders, isr: [1, 2]}
  - start: 3
  - wait: &recovered {topic: orders, isr: [1, 2, 3], live: [1, 2, 3]}
  - stop: leader:orders:0
  - wait: {topic: orders, leader: 2}
  - start: 1
  - wait: *recovered
  - move-leader: {topic: orders, partition: 0, to: 1}
  - freeze: controller
  - sleep: 100
  - thaw: 3000
  - rolling-restart
  - wait: *recovered

  # Disks
  - power-loss: 3
  - wait: {topic: orders, isr: [1, 2]}
  - start: 3
  - wait: *recovered
  - wipe: 3
  - wait: {topic: orders, isr: [1, 2]}
  - start: 3
  - wait: *recovered
  - slow-disk: {node: 3, latency_ms: 5}
  - repair-disk: 3

  # The network
  - isolate: 3
  - wait: {topic: orders, isr: [1, 2]}
  - heal
  - wait: *recovered
  - cut: {name: split, from: 2, to: 3, plane: data, both_ways: false}
  - release: {name: split}
  - slow: {name: lag, from: 1, to: 2, plane: data, both_ways: true, latency_ms: 10}
  - hold: {name: held, message: Fetch, from: 3, plane: data}
  - wait: {fault: held, hits: 1}
  - release: {name: held, lost: true}
  - drop: {name: dropped, message: AlterPartition, from: 2, to: 3000, plane: control}
  - heal:
    note: a step without arguments can have options too
  - wait: *recovered

  # Clients
  - client-fault:
      name: flaky
      action: error
      api: Produce
      topic: orders
      partition: 0
      error: NOT_ENOUGH_REPLICAS
      when: before
      count: 1
      skip: 0
  - produce: {topic: orders, values: [rejected], error: NOT_ENOUGH_REPLICAS}
  - expect: {fault: flaky, hits: 1}
  - client-fault:
      {action: delay, delay_ms: 5, client_id: app, group: readers, node: 1, probability: 0.5, seed: 7}
  - heal

  # Data loss, and a new start
  - lose-records: {topic: orders, partition: 0, count: 1}
  - expect: {topic: orders, lost: ["no"]}
  - fail-disk: {node: 3, dir: 1}
  - full-disk: 2
  - reset
  - create-topic: {topic: orders, replicas: [[3, 2]], config: {cleanup.policy: delete}}
  - create-topic: {topic: clicks, partitions: 1, replication_factor: 1}
  - expect: {topic: orders, leader: any, values: []}

  # Steps that need real nodes or a command
  - {slow: {bytes_per_second: 1000000}, only: [real]}
  - {hold: {message: raft, to: 3000}, only: [real]}
  - {release: {id: 1}, only: [real]}
  - {kill: "coordinator:readers", only: [real]}
  - {start-command: {}, only: [real]}
  - {stop-command: {}, only: [real]}
  - {start-command: {}, only: [real]}
  - {wait-for-command: {status: 3, timeout_ms: 1000}, only: [real]}
