version: 1
title: "Every replica loses power, with replication factor 3 and min ISR 2"
cluster: {brokers: 4, controllers: 1, config: {}, log_dirs: 1, racks: false, rules: kafka, elr: false}
topics:
  orders: {replicas: [[1, 2, 3]], config: {min.insync.replicas: "2", unclean.leader.election.enable: "false"}}
steps:
  - produce: {topic: orders, acks: all, values: [a]}
  - power-loss: 1
  - power-loss: 2
  - power-loss: 3
  - wait: {topic: orders, leader: none}
  - start: 1
  - start: 2
  - start: 3
  - wait: {topic: orders, leader: any, isr: [1, 2, 3]}
  - expect: {topic: orders, lost: [a]}
