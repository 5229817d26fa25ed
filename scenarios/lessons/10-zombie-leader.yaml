version: 1
title: Zombie leaders
description: Two brokers both believe that they lead. Why only one of them can commit.
rules: [C01, E01, H03]
only: [simulated]
terms:
  network partition: A failure in which running nodes cannot reach each other.
cluster: {controllers: 1}
topics:
  orders: {replicas: [[1, 2, 3]]}
steps:
  - hide: all
  - show: [producer, 1, 2, 3, controller, messages, offsets, roles, epochs, legend]
  - produce: {topic: orders, values: [a]}
    note: a producer writes a
  - isolate: 1
    note: isolate broker 1 from the other nodes
  - spotlight: 1
  - explain: >
      A network partition separates the leader from the controller and the other brokers. Clients can
      still reach it. To the controller, this looks exactly like a crash.

  - wait: {topic: orders, leader: 2}
    note: broker 2 becomes the leader
  - expect: {topic: orders, node: 1, role: leader}
  - spotlight: roles
  - explain: |
      The controller has elected broker 2, but the news cannot reach broker 1. Two brokers now believe that they lead.
      The replaced one is called a zombie.

  - predict:
      question: A producer has not heard of the election either. It sends x to the zombie with acks=1. How does the write end?
      observe: error
      choices:
        - {text: With a success, value: none, correct: true}
        - text: With a rejection
          value: NOT_LEADER_OR_FOLLOWER
          feedback: If leaders stepped down alone, a controller outage would stop every partition.
        - text: With a timeout
          value: REQUEST_TIMED_OUT
          feedback: With acks=1, a leader waits for nobody.
  - produce: {topic: orders, node: 1, values: [x], acks: 1}
    note: a producer sends x to broker 1 with acks=1
  - spotlight: [producer, 1]
  - reveal: >
      The zombie appended x and acknowledged it. It will go on like that for as long as it is cut off
      and producers keep coming.

  - produce: {topic: orders, node: 2, values: [b]}
    note: a better informed producer writes b to broker 2
  - predict:
      question: >
        Meanwhile, broker 2 has committed b. Now y goes to the zombie, with acks=all and an 8 second
        timeout. Followers may lag for 3 seconds here. How does the write end?
      observe: error
      choices:
        - text: With a success
          value: none
          feedback: A leader can only propose a smaller ISR. The controller decides.
        - text: With a rejection
          value: NOT_LEADER_OR_FOLLOWER
          feedback: Broker 1 still has no idea that it was replaced.
        - {text: With a timeout, value: REQUEST_TIMED_OUT, correct: true}
  - produce: {topic: orders, node: 1, values: [y], timeout_ms: 8000, error: REQUEST_TIMED_OUT}
    note: the producer sends y to broker 1 with acks=all
  - spotlight: [producer, 1]
  - reveal: >
      To acknowledge y, the zombie needs its followers or a smaller ISR. The followers now fetch from
      broker 2. The controller is unreachable, and would reject a request from the old epoch anyway.

  - hide: producer
  - predict:
      question: The zombie has a, x and y. Which of them does a consumer get from it?
      observe: records
      choices:
        - {text: The first one, value: a, correct: true}
        - text: The first two
          value: a, x
          feedback: Consumers see what is committed, not what was acknowledged.
        - text: All three
          value: a, x, y
          feedback: Neither x nor y has reached a follower.
  - show: [consumer, high-watermark]
  - consume: {topic: orders, node: 1}
    note: a consumer reads from broker 1
  - spotlight: [consumer, 1, high-watermark]
  - reveal: >
      The zombie's high watermark is stuck. The consumer misses b for now, but all that it reads is
      really committed. A zombie serves stale data, never wrong data.

  - hide: consumer
  - predict:
      question: The network heals. Which acknowledged records are lost?
      observe: lost
      choices:
        - text: Record b
          value: b
          feedback: The higher epoch wins, not the longer log.
        - {text: Record x, value: x, correct: true}
        - text: Records x and y
          value: x, y
          feedback: Record y is removed too, but it was never acknowledged.
        - text: No record
          value: none
          feedback: Kafka never merges logs.
  - heal:
    note: the network heals
  - wait: {topic: orders, isr: [1, 2, 3]}
  - expect: {topic: orders, node: 1, values: [a, b]}
  - show: [acknowledgements, counters]
  - spotlight: [1, counters]
  - reveal: Broker 1 learned of epoch 1, became a follower, and truncated x and y. No machine had crashed.

  - explain: |
      Kafka does not prevent two leaders. It makes sure that only one of them can commit.
      With acks=1, a zombie loses every write that it accepts. With acks=all, it can only make producers wait.
