version: 1
title: "KIP-101: the bug that lost committed records"
description: The same two crashes under Kafka's old truncation rule and under today's.
rules: [T01, H01]
only: [simulated]
terms:
  truncate: To remove records from the end of a log.
  high watermark: The offset of the first record that a replica does not know to be committed.
  acks=all: A producer setting. The leader acknowledges a write only once the whole ISR has it.
  ISR: The in-sync replicas. The controller may elect any of them, trusting it to have every committed record.
  invariant: A rule that must always hold. The simulator checks it after every event.
  KIP-101: The Kafka Improvement Proposal that introduced truncation by leader epoch, in Kafka 0.11.
  leader epoch: A counter that increases with every change of leader. Each record is stamped with it.
variants:
  - name: old
    title: Old rule
    bugs: [truncate-to-high-watermark]
    expect_violation: true
  - {name: new, title: With KIP-101}
cluster: {controllers: 1}
topics:
  orders: {replicas: [[1, 2, 3]]}
steps:
  - produce: {topic: orders, values: [a]}
    note: a producer writes a
  - wait: {topic: orders, node: 2, high_watermark: 1}
  - wait: {topic: orders, node: 3, high_watermark: 1}
  - variants: [old]
    explain: >
      When the leader changes, a follower may have records that the new leader lacks, and must
      truncate them. Until 2017, Kafka's rule was: truncate to your own high watermark, then fetch the
      rest again. These brokers use that rule.

  - variants: [old]
    predict:
      question: >
        The producer writes b at offset 1 with acks=all. At the moment of the acknowledgement, all
        three brokers have b. What is the high watermark of follower 3?
      observe: high_watermark
      node: 3
      choices:
        - {text: "1: b is above it", value: 1, correct: true}
        - text: "2: b is below it"
          value: 2
          feedback: A follower learns the high watermark one round trip after the leader.
  - produce: {topic: orders, values: [b]}
    note: the producer writes b with acks=all, and it is acknowledged
  - variants: [old]
    reveal: >
      Record b is committed, but broker 3 does not know that yet. The old rule treats "not known to be
      committed" as "not committed".

  - variants: [old]
    predict:
      question: >
        Broker 1 crashes right now, and broker 2 takes over. Broker 3 starts to follow it, but its
        first fetch is slow. What is in broker 3's log meanwhile?
      observe: values
      node: 3
      choices:
        - text: a and b, like the new leader
          value: a, b
          feedback: The old rule does not ask what the new leader has.
        - {text: Only a, value: a, correct: true}
  - variants: [new]
    explain: >
      We start again with KIP-101, which today's Kafka uses. A follower now removes nothing on its own.
      It sends the leader epoch of its last record, and truncates only if the leader reports that
      their logs differ. Again, b has just been acknowledged.
  - variants: [new]
    predict:
      question: >
        Again broker 1 crashes, broker 2 takes over, and broker 3's first fetch is slow. Its high
        watermark is still 1. What is in its log meanwhile?
      observe: values
      node: 3
      choices:
        - {text: a and b, value: "a, b", correct: true}
        - text: Only a
          value: a
          feedback: The high watermark no longer decides what a follower keeps.
  - kill: 1
    note: broker 1 crashes
  - hold: {name: slow, message: Fetch, from: 3, to: 2}
    note: delay broker 3's requests to broker 2
  - wait: {topic: orders, leader: 2}
    note: broker 2 becomes the leader
  - wait: {fault: slow, hits: 1}
  - variants: [old]
    reveal: >
      Broker 3 threw away a committed record. Usually it would fetch b again within milliseconds. But
      until then it is in the ISR without having what the ISR promises, which violates an invariant.
  - variants: [new]
    reveal: >
      No leader has reported a difference, so broker 3 keeps b. At every moment it has all committed
      records, as a member of the ISR must.

  - variants: [old]
    predict:
      question: >
        Broker 2 crashes too, and broker 3 is elected. Then brokers 1 and 2 restart, both with b on
        their disks. What happens to b?
      observe: lost
      choices:
        - text: It survives, because two replicas have it
          value: none
          feedback: They return as followers, and a follower makes its log match the leader's.
        - {text: It is lost, value: b, correct: true}
  - variants: [new]
    predict:
      question: >
        Again broker 2 crashes, broker 3 is elected, and the others restart. What happens to b?
      observe: lost
      choices:
        - {text: It survives, value: none, correct: true}
        - text: It is lost, being above the high watermark
          value: b
          feedback: A new leader keeps its whole log, and commits it again.
  - kill: 2
    note: broker 2 crashes
  - wait: {topic: orders, leader: 3}
    note: broker 3 becomes the leader
  - release: {name: slow, lost: true}
    note: stop delaying requests
  - start: 1
    note: broker 1 restarts
  - start: 2
    note: broker 2 restarts
  - wait: {topic: orders, isr: [1, 2, 3]}
  - variants: [old]
    expect: {topic: orders, node: 1, values: [a]}
  - variants: [old]
    expect: {topic: orders, node: 2, values: [a]}
  - variants: [old]
    reveal: >
      Record b was acknowledged with acks=all and stored on three brokers. Now it is on none. No disk
      failed, and every leader came from the ISR. The protocol itself deleted it.
  - variants: [new]
    wait: {topic: orders, node: 1, values: [a, b], high_watermark: 2}
  - variants: [new]
    reveal: >
      The same crashes lost nothing. The old rule guessed from the follower's stale knowledge, and the
      new one asks the leader. The next lesson shows how the leader finds where two logs differ.
