version: 1
title: "Every replica loses power, with replication factor 1 and min ISR 1"
cluster: {brokers: 4, controllers: 1, config: {}, log_dirs: 1, racks: false, rules: kafka}
topics:
  orders: {replicas: [[1]], config: {min.insync.replicas: "1", unclean.leader.election.enable: "false"}}
steps:
  - produce: {topic: orders, acks: all, values: [a]}
  - power-loss: 1
  - wait: {topic: orders, leader: none}
  - start: 1
  - wait: {topic: orders, leader: any, isr: [1]}
  - expect: {topic: orders, lost: [a]}
