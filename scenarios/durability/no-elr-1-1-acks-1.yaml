version: 1
title: "An acknowledged record is lost, with replication factor 1 and min ISR 1"
cluster: {brokers: 4, controllers: 1, config: {}, log_dirs: 1, racks: false, rules: kafka, elr: false}
topics:
  orders: {replicas: [[1]], config: {min.insync.replicas: "1", unclean.leader.election.enable: "false"}}
steps:
  - hide: [holds, messages, lag, purgatory, client-status, producer, consumer, last-stable-offset]
  - produce: {topic: orders, acks: "1", values: [a]}
  - wait: {topic: orders, live: [1, 2, 3, 4], leader: 1, isr: [1], elr: []}
  - explain: "Cluster: Kafka 4.4.0's rules, without eligible leader replicas (ELR). Partition: 1 replica, min ISR 1, acks=1, clean elections. Broker 1 leads at first, and all replicas are in sync.\n1. A producer writes record a, and gets its acknowledgement.\nBroker 1 leads, and the ISR is {1}."
  - power-loss: 1
  - wait: {topic: orders, live: [2, 3, 4], leader: none, elr: []}
  - explain: "2. Fault: broker 1 loses power, and with it the records that it has not synced.\nThe partition has no leader."
  - start: 1
  - wait: {topic: orders, live: [1, 2, 3, 4], leader: 1, isr: [1], elr: []}
  - explain: "3. Broker 1 restarts.\nBroker 1 leads, and the ISR is {1}."
  - expect: {topic: orders, lost: [a]}
  - explain: "The leader lacks the acknowledged record a.\nWith the same faults, `flush.messages=1` prevents this."
