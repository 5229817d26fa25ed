version: 1
title: "Every replica loses power, with replication factor 2 and min ISR 1"
cluster: {brokers: 4, controllers: 1, config: {}, log_dirs: 1, racks: false, rules: kafka}
topics:
  orders: {replicas: [[1, 2]], config: {flush.messages: "1", min.insync.replicas: "1", unclean.leader.election.enable: "false"}}
steps:
  - produce: {topic: orders, acks: all, values: [a]}
  - power-loss: 1
  - power-loss: 2
  - wait: {topic: orders, leader: none}
  - start: 1
  - start: 2
  - wait: {topic: orders, leader: any, isr: [1, 2]}
  - expect: {topic: orders, lost: []}
