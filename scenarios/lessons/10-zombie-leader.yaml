version: 1
title: Zombie leaders
description: Two brokers both believe that they lead. Why only one of them can commit.
rules: [C01, E01, H03]
only: [simulated]
terms:
  controller: The node that records each partition's leader and ISR, and elects leaders.
  network partition: A failure in which running nodes cannot reach each other.
  leader epoch: A counter that increases with every change of leader.
  zombie: A replaced leader that does not know that it was replaced.
  acks=1: The leader acknowledges as soon as the record is in its own log.
  acks=all: The leader acknowledges once the whole ISR has the record.
  ISR: The in-sync replicas. The leader, and the followers that it waits for before it commits.
  high watermark: The offset of the first record that is not committed. Consumers read below it.
cluster: {controllers: 1}
topics:
  orders: {replicas: [[1, 2, 3]]}
steps:
  - produce: {topic: orders, values: [a]}
    note: a producer writes a
  - isolate: 1
    note: isolate broker 1 from the other nodes
  - explain: >
      A network partition separates the leader, broker 1, from the controller and the other brokers.
      Clients can still reach it. To the controller, this looks exactly like a crash.

  - predict:
      question: >
        The controller elects broker 2, in leader epoch 1. Which role does broker 1 believe that it
        has?
      observe: role
      node: 1
      choices:
        - {text: Leader, value: leader, correct: true}
        - text: Follower, because it lost the controller
          value: follower
          feedback: If brokers stepped down on their own, a controller outage would stop every partition.
  - wait: {topic: orders, leader: 2}
    note: broker 2 becomes the leader
  - reveal: >
      The news cannot reach broker 1, so it is now a zombie. Kafka does not try to prevent two brokers
      from believing that they lead. It makes sure that only one of them can commit.

  - predict:
      question: >
        A producer has not heard of the election either. It sends x to broker 1 with acks=1. What is
        the response?
      observe: error
      choices:
        - {text: Success, value: none, correct: true}
        - text: "An error: not the leader"
          value: NOT_LEADER_OR_FOLLOWER
          feedback: Broker 1 would have to know that. With acks=1, it consults nobody.
  - produce: {topic: orders, node: 1, values: [x], acks: 1}
    note: a producer sends x to broker 1 with acks=1
  - reveal: >
      The zombie appended x and acknowledged it. It will do that for as long as the network partition
      lasts and producers keep coming.

  - produce: {topic: orders, node: 2, values: [b]}
    note: another producer sends b to broker 2, which commits it
  - predict:
      question: >
        The first producer sends y to broker 1 with acks=all, and waits 8 seconds. A leader removes
        lagging followers from the ISR after 3 seconds here. What is the response?
      observe: error
      choices:
        - text: Success, once the ISR is only broker 1
          value: none
          feedback: A leader can only propose a smaller ISR. The controller decides.
        - {text: A timeout, value: REQUEST_TIMED_OUT, correct: true}
  - produce: {topic: orders, node: 1, values: [y], timeout_ms: 8000, error: REQUEST_TIMED_OUT}
    note: the producer sends y to broker 1 with acks=all
  - reveal: >
      To commit, the zombie needs either its followers or a smaller ISR. The followers now fetch from
      broker 2. The controller is unreachable, and would reject a request from the old epoch anyway.
      So the zombie's high watermark is stuck.

  - predict:
      question: Broker 1 has a, x and y. What does a consumer get from it?
      observe: records
      choices:
        - {text: Only a, value: a, correct: true}
        - text: a and x, which were acknowledged
          value: a, x
          feedback: Consumers see what is committed, not what was acknowledged.
        - text: a, x and y
          value: a, x, y
          feedback: Both x and y are above the high watermark.
  - consume: {topic: orders, node: 1}
    note: a consumer reads from broker 1
  - reveal: >
      The consumer misses b for now, but everything that it reads is really committed. A zombie serves
      stale data, never wrong data.

  - predict:
      question: The network heals. Which acknowledged records are lost?
      observe: lost
      choices:
        - text: None, the two logs are merged
          value: none
          feedback: Kafka never merges logs. The higher epoch wins.
        - {text: x, value: x, correct: true}
        - text: x and y
          value: x, y
          feedback: Record y is removed too, but its producer got a timeout and can send it again.
  - heal:
    note: the network heals
  - wait: {topic: orders, isr: [1, 2, 3]}
  - expect: {topic: orders, node: 1, values: [a, b]}
  - reveal: >
      Broker 1 learned of epoch 1, became a follower and removed x and y. With acks=1, a zombie loses
      every write that it accepts, although no machine has crashed. With acks=all, it can only make
      producers wait.
