version: 1
title: "An acknowledged record is lost, with replication factor 3 and min ISR 3"
expect_violation: true
cluster: {brokers: 4, controllers: 1, config: {}, log_dirs: 1, racks: false, rules: kafka}
topics:
  orders: {replicas: [[1, 2, 3]], config: {min.insync.replicas: "3", unclean.leader.election.enable: "false"}}
steps:
  - produce: {topic: orders, acks: all, values: [a]}
  - wait: {topic: orders, live: [1, 2, 3, 4], leader: 1, isr: [1, 2, 3], elr: []}
  - kill: 1
  - wait: {topic: orders, live: [2, 3, 4], leader: 2, isr: [2, 3], elr: [1]}
  - kill: 2
  - wait: {topic: orders, live: [3, 4], leader: 3, isr: [3], elr: [1, 2]}
  - wipe: 3
  - wait: {topic: orders, live: [4], leader: none, elr: [1, 2, 3]}
  - start: 1
  - wait: {topic: orders, live: [1, 4], leader: none, elr: [2, 3]}
  - start: 3
  - wait: {topic: orders, live: [1, 3, 4], elr: [2]}
  - start: 2
  - wait: {topic: orders, live: [1, 2, 3, 4], leader: 3, isr: [1, 2, 3], elr: []}
  - expect: {topic: orders, lost: [a]}
