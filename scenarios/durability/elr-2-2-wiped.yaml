version: 1
title: "An acknowledged record is lost, with replication factor 2 and min ISR 2"
expect_violation: true
cluster: {brokers: 4, controllers: 1, config: {}, log_dirs: 1, racks: false, rules: kafka}
topics:
  orders: {replicas: [[1, 2]], config: {min.insync.replicas: "2", unclean.leader.election.enable: "false"}}
steps:
  - produce: {topic: orders, acks: all, values: [a]}
  - wait: {topic: orders, live: [1, 2, 3, 4], leader: 1, isr: [1, 2], elr: []}
  - kill: 1
  - wait: {topic: orders, live: [2, 3, 4], leader: 2, isr: [2], elr: [1]}
  - wipe: 2
  - wait: {topic: orders, live: [3, 4], leader: none, elr: [1, 2]}
  - start: 2
  - wait: {topic: orders, live: [2, 3, 4], elr: [1]}
  - start: 1
  - wait: {topic: orders, live: [1, 2, 3, 4], leader: 2, isr: [1, 2], elr: []}
  - expect: {topic: orders, lost: [a]}
