version: 1
title: Leader failover
description: How the controller notices a dead leader, and which replica it elects.
rules: [C01, C04]
only: [simulated]
terms:
  ISR: The in-sync replicas. Each has every committed record.
  assignment: The ordered list of replicas, here 1, 2, 3.
  preferred leader: The first replica in the assignment.
cluster:
  controllers: 1
  config: {broker.session.timeout.ms: 2000}
topics:
  orders: {replicas: [[1, 2, 3]]}
steps:
  - hide: all
  - show: [producer, 1, 2, 3, controller, messages, offsets, roles, high-watermark, isr, legend]
  - produce: {topic: orders, values: [a, b]}
    note: a producer writes a and b with acks=all
  - hold: {name: slow, message: Fetch, from: 2, to: 1}
    note: delay the Fetch requests of broker 2
  - wait: {fault: slow, hits: 1}
  - produce: {topic: orders, values: [c], acks: 1}
    note: the producer writes c with acks=1
  - wait: {topic: orders, node: 3, log_end: 3}
  - spotlight: [2, 3]
  - explain: |
      Broker 1 leads, and all three brokers are in the ISR. Broker 3 has already copied c, but broker 2 is a moment behind.
      The leader is about to crash.

  - hide: producer
  - predict:
      question: Broker 1 crashes. One second later, who is the leader according to the controller?
      observe: leader
      choices:
        - {text: The crashed broker, value: 1, correct: true}
        - text: One of the followers
          value: 2..3
          feedback: They notice the broken connection, but they hold no elections.
        - text: None of the brokers
          value: none
          feedback: Nobody serves the partition, but the controller cannot know that yet.
  - kill: 1
    note: broker 1 crashes
  - sleep: 1000
    note: one second passes
  - spotlight: [1, controller]
  - reveal: >
      A crashed broker cannot announce its crash. It just stops sending heartbeats to the controller,
      and that might be a slow network.

  - spotlight: [banner, lag]
  - explain: >
      So the controller waits for the session timeout before it fences the broker: 2 seconds here, and
      9 by default in Kafka. This wait is most of the outage. A clean shutdown avoids it.

  - hide: [banner, lag]
  - predict:
      question: The timeout expires. Broker 2 has two records, and broker 3 has three. Who becomes the leader?
      observe: leader
      choices:
        - {text: Broker 2, value: 2, correct: true}
        - text: Broker 3
          value: 3
          feedback: Raft compares logs. In a normal election, Kafka's controller does not.
  - wait: {topic: orders, not_leader: 1}
    note: the controller fences broker 1 and elects a leader
  - spotlight: 2
  - reveal: >
      The controller takes the first live ISR member in the assignment. Any member will do, since each
      has every committed record.

  - predict:
      question: The producer writes d to the new leader. What is in broker 3's log afterwards?
      observe: values
      node: 3
      choices:
        - text: Records a, b, c
          value: a, b, c
          feedback: Broker 3 is in the ISR, so the write waits for it.
        - text: Records a, b, c, d
          value: a, b, c, d
          feedback: The new leader never had c, and collects nothing from followers.
        - {text: "Records a, b, d", value: "a, b, d", correct: true}
  - release: {name: slow, lost: true}
    note: stop delaying requests
  - show: [producer, acknowledgements]
  - produce: {topic: orders, values: [d]}
    note: the producer writes d with acks=all
  - spotlight: 3
  - reveal: >
      The leader's log is the truth, so broker 3 removed c. It was on two of three replicas, and
      acknowledged under acks=1, but never committed.

  - hide: acknowledgements
  - spotlight: epochs
  - explain: |
      Offset 2 has now meant both c and d. To tell them apart, every election raises a counter, the leader epoch, and every record is stamped with it.
      Record c is from epoch 0, and d from epoch 1.

  - hide: producer
  - predict:
      question: Broker 1 restarts, catches up and rejoins the ISR. Who is the leader a second later?
      observe: leader
      choices:
        - text: Broker 1
          value: 1
          feedback: Eventually, yes. But rejoining the ISR triggers no election.
        - {text: Broker 2, value: 2, correct: true}
  - start: 1
    note: broker 1 restarts
  - wait: {topic: orders, isr: [1, 2, 3]}
  - sleep: 1000
  - spotlight: roles
  - reveal: >
      Broker 1 returned as a follower. To spread the load, the controller moves leadership back to the
      preferred leader, but by default it checks only every five minutes.

  - show: producer
  - elect: {topic: orders}
    note: an operator requests a preferred leader election
  - wait: {topic: orders, leader: 1}
  - produce: {topic: orders, values: [e]}
    note: the producer writes e
  - spotlight: epochs
  - explain: |
      An operator can request that sooner. Broker 1 leads again, and nobody waited for a timeout.
      The log now shows its own history: a and b from epoch 0, d from epoch 1, and e from epoch 2.
