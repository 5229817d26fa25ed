version: 1
title: A broker fails
description: What one crash does to the partitions that the broker leads, follows or does not have.
only: [simulated]
cluster:
  controllers: 1
  config: {broker.session.timeout.ms: 4000, broker.heartbeat.interval.ms: 500}
topics:
  orders: {replicas: [[1, 2], [2, 3], [3, 1]]}
# Each `partition` below is the one that the Java client chooses for the key.
steps:
  - panel: topic
  - hide: all
  - show: [1, 2, 3, offsets, high-watermark]
  - produce: {topic: orders, partition: 0, key: bob, values: [a]}
    note: a producer writes a with the key bob
  - produce: {topic: orders, partition: 1, key: joe, values: [b]}
    note: it writes b with the key joe
  - produce: {topic: orders, partition: 2, key: ann, values: [c]}
    note: it writes c with the key ann
  - spotlight: roles
  - explain: |
      Machines fail, so Kafka keeps copies of each partition, called replicas. Three replicas are usual, and here each partition has two.
      One replica is the leader, which takes the writes. The other is a follower, which copies the leader's log. The picture shows each broker's copy.

  - kill: 1
    note: broker 1 crashes
  - spotlight: 1
  - explain: |
      Broker 1 has just crashed. It was the leader of partition 0 and the follower of partition 2, and it has no replica of partition 1.
      Partition 0 cannot be written or read for now. What about the other two?

  - predict:
      question: The producer writes d to partition 1, whose replicas are on brokers 2 and 3. What happens?
      observe: error
      choices:
        - text: The write waits for broker 1
          value: REQUEST_TIMED_OUT
          feedback: A write involves only the replicas of its own partition.
        - {text: The write succeeds as usual, value: none, correct: true}
  - produce: {topic: orders, partition: 1, key: joe, values: [d], timeout_ms: 1000}
    note: the producer writes d with the key joe
  - reveal: >
      Partitions fail separately. Joe's orders continue while Bob's cannot, so an application sees an
      outage for some keys only.

  - predict:
      question: >
        Next, it writes e to partition 2, with a one-second timeout. That partition's leader, broker 3,
        is healthy. What happens?
      observe: error
      choices:
        - {text: The write waits and times out, value: REQUEST_TIMED_OUT, correct: true}
        - text: The write succeeds as usual
          value: none
          feedback: A producer can choose not to wait for copies, but by default it waits.
  - produce: {topic: orders, partition: 2, key: ann, values: [e], timeout_ms: 1000, error: REQUEST_TIMED_OUT}
    note: the producer writes e with the key ann
  - spotlight: 1
  - reveal: >
      Broker 1 lacks e. A record is committed once the follower has it too, which is unrelated to
      committing an offset. Only then can consumers read it, and only then is this producer's write
      acknowledged (`acks=all`). So a crash also stalls the partitions that the broker follows.

  - predict:
      question: >
        A part of Kafka called the controller watches the brokers. It declares a silent one dead after
        4 seconds here, and 9 by default. Who leads partition 0 then?
      observe: leader
      choices:
        - text: Nobody, until broker 1 returns
          value: none
          feedback: That would happen if the partition had only one replica.
        - text: Broker 3, which leads already
          value: 3
          feedback: It has none of the partition's records.
        - {text: "Broker 2, the follower", value: 2, correct: true}
  - wait: {topic: orders, not_leader: 1}
    note: the controller declares broker 1 dead
  - wait: {topic: orders, partition: 2, high_watermark: 2}
  - spotlight: 2
  - reveal: |
      The controller made the follower the leader. A leader waits only for the followers that keep up with it, which are called in sync. Broker 1 is no longer one of them.
      So e is committed after all: a write that timed out may still be stored.

  - predict:
      question: The producer writes f to partition 0, at its new leader. What does a consumer find there?
      observe: records
      choices:
        - {text: Both a and f, value: "a, f", correct: true}
        - text: Only the new f
          value: f
          feedback: Broker 2 had copied a before the producer got its acknowledgement.
  - produce: {topic: orders, partition: 0, key: bob, values: [f]}
    note: the producer writes f with the key bob
  - consume: {topic: orders}
    note: a consumer reads partition 0
  - reveal: >
      No acknowledged record was lost. That is why writes wait for the follower. All three partitions work
      again, but two of them are down to one running replica.

  - start: 1
    note: broker 1 restarts
  - wait: {topic: orders, isr: [1, 2]}
  - wait: {topic: orders, partition: 2, isr: [1, 3]}
    note: it copies the records that it missed
  - spotlight: 1
  - explain: |
      Broker 1 is back as a follower. It has copied e and f, so it is in sync again.
      To sum up: a crash briefly stalls every partition with a replica on that broker. The next lessons look inside one partition, to see how the copying works.
