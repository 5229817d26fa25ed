version: 1
title: "An acknowledged record is lost, with replication factor 2 and min ISR 2"
cluster: {brokers: 4, controllers: 1, config: {}, log_dirs: 1, racks: false, rules: kafka, elr: false}
topics:
  orders: {replicas: [[1, 2]], config: {min.insync.replicas: "2", unclean.leader.election.enable: "false"}}
steps:
  - hide: [holds, messages, lag, purgatory, client-status, producer, consumer, last-stable-offset]
  - produce: {topic: orders, acks: all, values: [a]}
  - wait: {topic: orders, live: [1, 2, 3, 4], leader: 1, isr: [1, 2], elr: []}
  - explain: "Cluster: Kafka 4.4.0's rules, without eligible leader replicas (ELR). Partition: 2 replicas, min ISR 2, acks=all, clean elections. Broker 1 leads at first, and all replicas are in sync.\n1. A producer writes record a, and gets its acknowledgement.\nBroker 1 leads, and the ISR is {1, 2}."
  - kill: 1
  - wait: {topic: orders, live: [2, 3, 4], leader: 2, isr: [2], elr: []}
  - explain: "2. Fault: broker 1 crashes.\nBroker 2 leads, and the ISR is {2}."
  - power-loss: 2
  - wait: {topic: orders, live: [3, 4], leader: none, elr: []}
  - explain: "3. Fault: broker 2 loses power, and with it the records that it has not synced.\nThe partition has no leader."
  - start: 2
  - wait: {topic: orders, live: [2, 3, 4], leader: 2, isr: [2], elr: []}
  - explain: "4. Broker 2 restarts.\nBroker 2 leads, and the ISR is {2}."
  - expect: {topic: orders, lost: [a]}
  - explain: "The leader lacks the acknowledged record a.\nWith the same faults, `flush.messages=1` prevents this. See case 2 of `kafka-data-loss.md`."
