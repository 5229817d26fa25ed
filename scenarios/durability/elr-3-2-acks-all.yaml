version: 1
title: "An acknowledged record is lost, with replication factor 3 and min ISR 2"
expect_violation: true
cluster: {brokers: 4, controllers: 1, config: {}, log_dirs: 1, racks: false, rules: kafka}
topics:
  orders: {replicas: [[1, 2, 3]], config: {min.insync.replicas: "2", unclean.leader.election.enable: "false"}}
steps:
  - hide: [holds, messages, lag, purgatory, client-status, producer, consumer, last-stable-offset]
  - produce: {topic: orders, acks: all, values: [a]}
  - wait: {topic: orders, live: [1, 2, 3, 4], leader: 1, isr: [1, 2, 3], elr: []}
  - explain: "Cluster: Kafka 4.4.0's rules, with eligible leader replicas (ELR). Partition: 3 replicas, min ISR 2, acks=all, clean elections. Broker 1 leads at first, and all replicas are in sync.\n1. A producer writes record a, and gets its acknowledgement.\nBroker 1 leads, and the ISR is {1, 2, 3}."
  - kill: 1
  - wait: {topic: orders, live: [2, 3, 4], leader: 2, isr: [2, 3], elr: []}
  - explain: "2. Fault: broker 1 crashes.\nBroker 2 leads, and the ISR is {2, 3}."
  - kill: 2
  - wait: {topic: orders, live: [3, 4], leader: 3, isr: [3], elr: [2]}
  - explain: "3. Fault: broker 2 crashes.\nBroker 3 leads, and the ISR is {3}. The ELR is {2}."
  - power-loss: 3
  - wait: {topic: orders, live: [4], leader: none, elr: [2, 3]}
  - explain: "4. Fault: broker 3 loses power, and with it the records that it has not synced.\nThe partition has no leader. The ELR is {2, 3}."
  - start: 2
  - wait: {topic: orders, live: [2, 4], leader: none, elr: [3]}
  - explain: "5. Broker 2 restarts, and leaves the ELR because its shutdown was unclean.\nThe partition has no leader. The ELR is {3}."
  - start: 3
  - wait: {topic: orders, live: [2, 3, 4], leader: 3, isr: [2, 3], elr: []}
  - explain: "6. Broker 3 restarts, and leaves the ELR because its shutdown was unclean.\nWith no eligible replica left, the last known leader, broker 3, is elected. Broker 2 truncates record a. Broker 3 leads, and the ISR is {2, 3}."
  - expect: {topic: orders, lost: [a]}
  - explain: "The leader lacks the acknowledged record a.\nWith the same faults, `flush.messages=1` prevents this. See case 1 of `kafka-data-loss.md`."
