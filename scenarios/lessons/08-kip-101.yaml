version: 1
title: "KIP-101: where to truncate"
description: The same two crashes under Kafka's old truncation rule and under today's.
rules: [T01, H01, T05]
only: [simulated]
terms:
  truncate: To remove records from the end of a log.
  invariant: A rule that must always hold. The simulator checks it.
  KIP-101: The Kafka Improvement Proposal behind the fix, in Kafka 0.11.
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
  - hide: all
  - show: [producer, 1, 2, 3, messages, offsets, roles, high-watermark, acknowledgements, isr, legend]
  - produce: {topic: orders, values: [a]}
    note: a producer writes a
  - wait: {topic: orders, node: 2, high_watermark: 1}
  - wait: {topic: orders, node: 3, high_watermark: 1}
  - variants: [old]
    explain: |
      After a change of leader, a follower may have records that the new leader lacks. It must truncate them, but where?
      These brokers use the rule that Kafka had until 2017.

  - variants: [old]
    predict:
      question: >
        The producer writes b at offset 1 with acks=all. At the moment of the acknowledgement, what is
        broker 3's high watermark?
      observe: high_watermark
      node: 3
      choices:
        - {text: Offset 1, value: 1, correct: true}
        - text: Offset 2
          value: 2
          feedback: A follower learns the high watermark one round trip late.
  - produce: {topic: orders, values: [b]}
    note: the producer writes b with acks=all
  - variants: [old]
    spotlight: [3, high-watermark]
  - variants: [old]
    reveal: A follower's high watermark lags. Record b is committed, but broker 3 does not know that yet.

  - hide: producer
  - variants: [old]
    predict:
      question: >
        Broker 1 crashes right now, and broker 2 takes over. Broker 3 starts to follow it, but its
        first fetch is slow. What is in broker 3's log meanwhile?
      observe: values
      node: 3
      choices:
        - text: Records a and b
          value: a, b
          feedback: The new leader has both, but the old rule never asks it.
        - text: No records
          value: none
          feedback: It keeps what it knows to be committed.
        - {text: Record a alone, value: a, correct: true}
  - variants: [new]
    explain: >
      We start again with KIP-101. A follower no longer guesses. It asks the new leader where the
      leader epoch of its last record ends, and truncates only what lies beyond.
  - variants: [new]
    explain: >
      KIP-101 added a request for that question, OffsetsForLeaderEpoch. Years later, Kafka moved the
      check into the Fetch request itself, which saves a round trip. These brokers do it the later way.
  - kill: 1
    note: broker 1 crashes
  - hold: {name: slow, message: Fetch, from: 3, to: 2}
    note: delay broker 3's requests to broker 2
  - wait: {topic: orders, leader: 2}
    note: broker 2 becomes the leader
  - wait: {fault: slow, hits: 1}
  - spotlight: 3
  - variants: [old]
    reveal: >
      The old rule was: truncate to your own high watermark, then fetch the rest again. So broker 3
      threw away a committed record.
  - variants: [old]
    spotlight: [3, isr]
  - variants: [old]
    explain: >
      Usually it would have b back within milliseconds. But until then it is in the ISR without every
      committed record, which violates an invariant.
  - variants: [new]
    show: epochs
  - variants: [new]
    explain: >
      The same crash, and the same slow fetch, which names the last epoch. No leader has reported a
      difference, so broker 3 keeps b, although b is above its high watermark.

  - variants: [old]
    predict:
      question: >
        Broker 2 crashes too, and broker 3 is elected. Then brokers 1 and 2 restart, both with b on
        their disks. What is in broker 2's log in the end?
      observe: values
      node: 2
      choices:
        - text: Records a and b
          value: a, b
          feedback: It returns as a follower, and must match the leader.
        - {text: Record a alone, value: a, correct: true}
  - variants: [new]
    predict:
      question: >
        Broker 2 crashes too. Broker 3 is elected, and has never heard that b was committed. The others
        restart. What is its high watermark in the end?
      observe: high_watermark
      choices:
        - text: Offset 1
          value: 1
          feedback: A leader works out the high watermark itself, from its ISR.
        - {text: Offset 2, value: 2, correct: true}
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
  - spotlight: counters
  - variants: [old]
    expect: {topic: orders, node: 1, values: [a], lost: [b]}
  - variants: [old]
    reveal: >
      Record b was acknowledged with acks=all, and stored on three brokers. Now it is on none. No disk
      failed, and every leader came from the ISR. The protocol itself deleted it.
  - variants: [new]
    wait: {topic: orders, node: 1, values: [a, b], high_watermark: 2}
  - variants: [new]
    reveal: >
      A new leader keeps its whole log, and commits it again. The same two crashes lost nothing. The
      next lesson shows how a leader finds where two logs differ.
