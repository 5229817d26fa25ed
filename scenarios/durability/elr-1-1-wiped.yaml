version: 1
title: "An acknowledged record is lost, with replication factor 1 and min ISR 1"
cluster: {brokers: 4, controllers: 1, config: {}, log_dirs: 1, racks: false, rules: kafka}
topics:
  orders: {replicas: [[1]], config: {min.insync.replicas: "1", unclean.leader.election.enable: "false"}}
steps:
  - produce: {topic: orders, acks: all, values: [a]}
  - wait: {topic: orders, live: [1, 2, 3, 4], leader: 1, isr: [1], elr: []}
  - wipe: 1
  - wait: {topic: orders, live: [2, 3, 4], leader: none, elr: [1]}
  - start: 1
  - wait: {topic: orders, live: [1, 2, 3, 4], elr: []}
  - sleep: 2000
  - stop: 4
  - start: 4
    note: "Unfencing any broker holds an election, as Kafka also does every 5 minutes"
  - wait: {topic: orders, live: [1, 2, 3, 4], leader: 1, isr: [1], elr: []}
  - expect: {topic: orders, lost: [a]}
