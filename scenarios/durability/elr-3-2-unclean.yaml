version: 1
title: "An acknowledged record is lost, with replication factor 3 and min ISR 2"
cluster: {brokers: 4, controllers: 1, config: {}, log_dirs: 1, racks: false, rules: kafka}
topics:
  orders: {replicas: [[1, 2, 3]], config: {min.insync.replicas: "2", unclean.leader.election.enable: "true"}}
steps:
  - hide: [holds, messages, lag, purgatory, client-status, producer, consumer, last-stable-offset]
  - kill: 1
  - wait: {topic: orders, live: [2, 3, 4], leader: 2, isr: [2, 3], elr: []}
  - explain: "Cluster: Kafka 4.4.0's rules, with eligible leader replicas (ELR). Partition: 3 replicas, min ISR 2, acks=all, unclean elections. Broker 1 leads at first, and all replicas are in sync.\n1. Fault: broker 1 crashes.\nBroker 2 leads, and the ISR is {2, 3}."
  - produce: {topic: orders, acks: all, values: [a]}
  - wait: {topic: orders, live: [2, 3, 4], leader: 2, isr: [2, 3], elr: []}
  - explain: "2. A producer writes record a, and gets its acknowledgement.\nBroker 2 leads, and the ISR is {2, 3}."
  - kill: 2
  - wait: {topic: orders, live: [3, 4], leader: 3, isr: [3], elr: [2]}
  - explain: "3. Fault: broker 2 crashes.\nBroker 3 leads, and the ISR is {3}. The ELR is {2}."
  - kill: 3
  - wait: {topic: orders, live: [4], leader: none, elr: [2, 3]}
  - explain: "4. Fault: broker 3 crashes.\nThe partition has no leader. The ELR is {2, 3}."
  - start: 1
  - wait: {topic: orders, live: [1, 4], leader: 1, isr: [1], elr: []}
  - explain: "5. Broker 1 restarts.\nBroker 1 leads, and the ISR is {1}."
  - expect: {topic: orders, lost: [a]}
  - explain: "The leader lacks the acknowledged record a.\nWith the same faults, `unclean.leader.election.enable=false` prevents this."
