version: 1
title: "An acknowledged record is lost, with replication factor 1 and min ISR 1"
cluster: {brokers: 4, controllers: 1, config: {}, log_dirs: 1, racks: false, rules: kafka}
topics:
  orders: {replicas: [[1]], config: {min.insync.replicas: "1", unclean.leader.election.enable: "false"}}
steps:
  - produce: {topic: orders, acks: all, values: [a]}
  - wait: {topic: orders, live: [1, 2, 3, 4], leader: 1, isr: [1], elr: []}
  - power-loss: 1
  - wait: {topic: orders, live: [2, 3, 4], leader: none, elr: [1]}
  - start: 1
  - wait: {topic: orders, live: [1, 2, 3, 4], leader: 1, isr: [1], elr: []}
  - expect: {topic: orders, lost: [a]}
