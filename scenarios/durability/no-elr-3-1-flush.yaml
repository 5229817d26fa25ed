version: 1
title: "Every replica loses power, with replication factor 3 and min ISR 1"
cluster: {brokers: 4, controllers: 1, config: {}, log_dirs: 1, racks: false, rules: kafka, elr: false}
topics:
  orders: {replicas: [[1, 2, 3]], config: {flush.messages: "1", min.insync.replicas: "1", unclean.leader.election.enable: "false"}}
steps:
  - hide: [holds, messages, lag, purgatory, client-status, producer, consumer, last-stable-offset]
  - produce: {topic: orders, acks: all, values: [a]}
  - explain: "Cluster: Kafka 4.4.0's rules, without eligible leader replicas (ELR). Partition: 3 replicas, min ISR 1, acks=all, clean elections, flush.messages=1. Broker 1 leads at first, and all replicas are in sync.\n1. A producer writes record a, and gets its acknowledgement."
  - power-loss: 1
  - power-loss: 2
  - power-loss: 3
  - wait: {topic: orders, leader: none}
  - explain: "2. Fault: every replica loses power, and with it the records that it has not synced."
  - start: 1
  - start: 2
  - start: 3
  - wait: {topic: orders, leader: any, isr: [1, 2, 3]}
  - explain: "3. The replicas restart.\nOne is elected, and all are in the ISR again."
  - expect: {topic: orders, lost: []}
  - explain: "The leader still has record a, because it was synced before its acknowledgement."
