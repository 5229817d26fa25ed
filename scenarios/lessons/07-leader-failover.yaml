version: 1
title: Leader failover
description: How the controller notices a dead leader, and which replica it elects.
rules: [C01, C04]
only: [simulated]
terms:
  controller: The node that records each partition's leader and ISR, and elects leaders.
  heartbeat: A periodic request by which a broker tells the controller that it is alive.
  ISR: The in-sync replicas. Each of them has every committed record.
  session timeout: How long the controller waits for a heartbeat. Kafka's default is 9 seconds.
  fence: To exclude a broker from leadership and from ISRs until it is in contact again.
  assignment: The ordered list of a partition's replicas.
  leader epoch: A counter that increases with every change of leader. Each record is stamped with it.
  preferred leader: The first replica in the assignment.
cluster:
  controllers: 1
  config: {broker.session.timeout.ms: 2000}
topics:
  orders: {replicas: [[1, 2, 3]]}
steps:
  - produce: {topic: orders, values: [a, b]}
    note: a producer writes a and b with acks=all
  - hold: {name: slow, message: Fetch, from: 2, to: 1}
    note: delay the Fetch requests of broker 2
  - wait: {fault: slow, hits: 1}
  - produce: {topic: orders, values: [c], acks: 1}
    note: the producer writes c with acks=1
  - wait: {topic: orders, node: 3, log_end: 3}
  - explain: >
      Broker 1 leads, and all three brokers are in the ISR. Records a and b are committed. Broker 3
      has already copied c, but broker 2 is a moment behind. Every broker sends heartbeats to the
      controller.

  - predict:
      question: Broker 1 crashes. One second later, who is the leader according to the controller?
      observe: leader
      choices:
        - {text: Still broker 1, value: 1, correct: true}
        - text: Nobody
          value: none
          feedback: Nobody serves the partition, but the controller does not know that yet.
        - text: One of the followers
          value: 2..3
          feedback: The followers notice the broken connection, but they do not hold elections.
  - kill: 1
    note: broker 1 crashes
  - sleep: 1000
    note: one second passes
  - reveal: >
      A crashed broker cannot announce its crash, and silence might be a slow network. The controller
      waits for the session timeout, 2 seconds here, and then fences the broker. This wait is most of
      the outage. A clean shutdown avoids it.

  - predict:
      question: >
        The timeout is about to expire. The assignment is 1, 2, 3. Broker 2 has two records and broker
        3 has three. Who becomes the leader?
      observe: leader
      choices:
        - {text: "Broker 2, the next in the assignment", value: 2, correct: true}
        - text: Broker 3, which has the longest log
          value: 3
          feedback: Raft compares logs. In a normal election, Kafka's controller never looks at them.
  - wait: {topic: orders, not_leader: 1}
    note: the controller fences broker 1 and elects a leader
  - reveal: >
      The controller takes the first live replica that is in the ISR. It needs no vote, because every
      member has all committed records. It also raised the leader epoch from 0 to 1, so that everyone
      can tell the new leader from the old one.

  - release: {name: slow, lost: true}
    note: stop delaying requests
  - predict:
      question: >
        The producer writes d to the new leader, and broker 3 follows. What is in broker 3's log
        afterwards?
      observe: values
      node: 3
      choices:
        - text: a, b, c, d
          value: a, b, c, d
          feedback: The new leader never had c, and it does not collect records from followers.
        - {text: "a, b, d", value: "a, b, d", correct: true}
  - produce: {topic: orders, values: [d]}
    note: the producer writes d with acks=all
  - reveal: >
      The leader's log is the truth, so broker 3 removed c. It was on two of three replicas, and even
      acknowledged under acks=1, but it was never committed. Both committed records survived.

  - predict:
      question: >
        Broker 1 restarts, catches up and rejoins the ISR. It is first in the assignment. Who is the
        leader a second later?
      observe: leader
      choices:
        - text: Broker 1 again
          value: 1
          feedback: Eventually, yes. But rejoining the ISR does not trigger an election.
        - {text: Still broker 2, value: 2, correct: true}
  - start: 1
    note: broker 1 restarts
  - wait: {topic: orders, isr: [1, 2, 3]}
  - sleep: 1000
  - reveal: >
      Broker 1 returned as a follower. It is the preferred leader, and by default the controller moves
      leadership back in a check every five minutes, to spread the load. An operator can request that
      sooner.
  - elect: {topic: orders}
    note: an operator requests a preferred leader election
  - wait: {topic: orders, leader: 1}
  - produce: {topic: orders, values: [e]}
    note: the producer writes e
  - explain: >
      Broker 1 leads again, in leader epoch 2. Nobody had to wait for a timeout this time. The log now
      shows its own history: a and b from epoch 0, d from epoch 1, and e from epoch 2.
