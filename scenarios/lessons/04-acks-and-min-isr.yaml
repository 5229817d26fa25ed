version: 1
title: acks and min.insync.replicas
description: What an acknowledgement promises, and what that promise costs.
rules: [H06, H07]
only: [simulated]
terms:
  acknowledgement: The leader's response that tells a producer that its write succeeded.
  acks=1: The leader acknowledges as soon as the record is in its own log.
  acks=all: The leader acknowledges once the whole ISR has the record. This is Kafka's default.
  ISR: The in-sync replicas. The leader, and the followers that it waits for before it commits.
  min.insync.replicas: The smallest ISR with which a partition still commits records.
  high watermark: The offset of the first record that is not committed. Consumers read below it.
variants:
  - {name: one, title: acks=1}
  - {name: all, title: acks=all}
cluster: {controllers: 1}
topics:
  orders:
    replicas: [[1, 2, 3]]
    config: {min.insync.replicas: 2}
steps:
  - produce: {topic: orders, values: [a]}
    note: a producer writes a
  - hold: {name: fetches, message: Fetch, to: 1}
    note: hold both followers' Fetch requests
  - wait: {fault: fetches, hits: 2}

  - variants: [one]
    explain: >
      A producer forgets a record once it has the acknowledgement. We will crash the leader at the
      worst moment, twice, and change only the producer's acks setting. To widen that moment, the
      followers' requests are held back.
  - variants: [one]
    predict:
      question: The producer writes b with acks=1. No follower can copy it. What is the response?
      observe: error
      choices:
        - {text: Success, value: none, correct: true}
        - text: A timeout
          value: REQUEST_TIMED_OUT
          feedback: With acks=1 the leader does not wait for any follower.
        - text: "An error: not enough replicas"
          value: NOT_ENOUGH_REPLICAS
          feedback: The leader checks the number of replicas only for acks=all.
  - variants: [one]
    produce: {topic: orders, values: [b], acks: 1}
    note: the producer writes b with acks=1
  - variants: [one]
    reveal: The write was fast, and the producer has moved on. There is exactly one copy of b.
  - variants: [one]
    predict:
      question: >
        The leader crashes, and broker 2 takes over. Later broker 1 restarts, with b still on its
        disk. What happens to b?
      observe: lost
      choices:
        - text: It is recovered from broker 1
          value: none
          feedback: Records flow only from the leader to followers, and broker 1 is now a follower.
        - {text: It is lost, value: b, correct: true}

  - variants: [all]
    produce: {topic: orders, values: [b], pending: true, error: NETWORK_EXCEPTION}
    note: the producer writes b with acks=all
  - variants: [all]
    sleep: 200
  - variants: [all]
    predict:
      question: >
        Here is the same moment with acks=all. Again only the leader has b, and again it crashes. Is
        an acknowledged record lost?
      observe: lost
      choices:
        - text: Yes, b is lost again
          value: b
          feedback: This copy of b is discarded too, but it was never acknowledged.
        - {text: "No", value: none, correct: true}

  - kill: 1
    note: broker 1 crashes
  - variants: [all]
    await-produce:
    note: the producer's connection closes without an acknowledgement
  - wait: {topic: orders, leader: 2}
  - release: {name: fetches, lost: true}
    note: stop holding requests
  - variants: [all]
    produce: {topic: orders, values: [b]}
    note: the producer sends b again, to broker 2
  - start: 1
    note: broker 1 restarts
  - wait: {topic: orders, isr: [1, 2, 3]}

  - variants: [one]
    reveal: >
      Broker 1 removed b to match the new leader. The producer received an acknowledgement for b,
      and will never learn of the loss. With acks=1, one crash can lose acknowledged records, however
      many replicas there are.
  - variants: [all]
    reveal: >
      The producer had no acknowledgement, so it still had b and sent it again. Failures still happen
      with acks=all, but the producer gets to see them.

  - variants: [all]
    stop: 1
    note: broker 1 shuts down
  - variants: [all]
    stop: 3
    note: broker 3 shuts down
  - variants: [all]
    wait: {topic: orders, isr: [2]}
  - variants: [all]
    sleep: 300
  - variants: [all]
    predict:
      question: >
        Both followers are down, so the ISR is just the leader. The topic has min.insync.replicas=2.
        The producer writes c with acks=all. What is the response?
      observe: error
      choices:
        - text: Success, because the whole ISR has c
          value: none
          feedback: It would be with min.insync.replicas=1, and c would have only one copy.
        - {text: "An error: not enough replicas", value: NOT_ENOUGH_REPLICAS, correct: true}
  - variants: [all]
    produce: {topic: orders, values: [c], error: NOT_ENOUGH_REPLICAS}
    note: the producer tries to write c with acks=all
  - variants: [all]
    reveal: >
      "All" means the current ISR, which can shrink to one broker. The minimum closes that gap: the
      leader refuses the write instead of making a promise that one crash could break.
  - variants: [all]
    predict:
      question: >
        The producer falls back to acks=1, and the leader acknowledges c. What can a consumer read?
      observe: records
      choices:
        - text: a, b and c
          value: a, b, c
          feedback: The acks setting decides when a write is acknowledged, not when it is committed.
        - {text: a and b, value: "a, b", correct: true}
  - variants: [all]
    produce: {topic: orders, values: [c], acks: 1}
    note: the producer writes c with acks=1
  - variants: [all]
    consume: {topic: orders}
    note: a consumer reads
  - variants: [all]
    reveal: >
      Below the minimum, the high watermark stops for everyone.

      The usual choice is three replicas, min.insync.replicas=2 and acks=all. One broker can then fail
      without losing acknowledged records or blocking writes for long.
