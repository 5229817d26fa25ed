version: 1
title: acks and min.insync.replicas
description: What an acknowledgement promises, and what that promise costs.
rules: [H06, H07]
only: [simulated]
terms:
  ISR: The in-sync replicas, which the leader waits for.
variants:
  - {name: one, title: acks=1}
  - {name: all, title: acks=all}
cluster: {controllers: 1}
topics:
  orders:
    replicas: [[1, 2, 3]]
    config: {min.insync.replicas: 2}
steps:
  - hide: all
  - show: [producer, 1, 2, 3, messages, offsets, roles, high-watermark, acknowledgements, isr, legend]
  - produce: {topic: orders, values: [a]}
    note: a producer writes a
  - hold: {name: fetches, message: Fetch, to: 1}
    note: hold both followers' Fetch requests
  - wait: {fault: fetches, hits: 2}

  - variants: [one]
    spotlight: [producer, acknowledgements]
  - variants: [one]
    explain: |
      A producer forgets a record once it has the acknowledgement. Its acks setting decides how early that comes.
      We will crash the leader at the worst moment, with each of two settings. The followers' requests are held.

  - variants: [one]
    produce: {topic: orders, values: [b], acks: 1}
    note: the producer writes b with acks=1
  - variants: [one]
    spotlight: [producer, 1, acknowledgements]
  - variants: [one]
    explain: >
      With acks=1, the leader acknowledges a record as soon as it is in its own log. That is fast:
      b has its tick, although no follower has fetched it.
  - variants: [one]
    predict:
      question: >
        The leader crashes, and broker 2 takes over. Then broker 1 restarts, with b still on its
        disk. What happens to b?
      observe: lost
      choices:
        - text: The followers copy it
          value: none
          feedback: Followers copy only the leader, and that is now broker 2.
        - {text: Broker 1 throws it away, value: b, correct: true}

  - variants: [all]
    hide: [messages, holds]
  - variants: [all]
    predict:
      question: >
        We start again, with acks=all. Again only the leader gets b, and again it crashes. Does the
        producer get an acknowledgement?
      observe: error
      choices:
        - {text: "No, it never does", value: NETWORK_EXCEPTION, correct: true}
        - text: Yes, as it did before
          value: none
          feedback: With acks=all, none is sent before the followers have b.
  - variants: [all]
    produce: {topic: orders, values: [b], pending: true, error: NETWORK_EXCEPTION}
    note: the producer writes b with acks=all
  - variants: [all]
    sleep: 200
  - kill: 1
    note: broker 1 crashes
  - variants: [all]
    await-produce:
    note: the producer's connection closes
  - variants: [all]
    spotlight: [producer, client-status]
  - variants: [all]
    reveal: >
      The connection closed without an acknowledgement. The crash is the same, but this producer knows
      that something went wrong, and it still has b.

  - hide: [messages, client-status]
  - show: holds
  - wait: {topic: orders, leader: 2}
    note: broker 2 becomes the leader
  - release: {name: fetches, lost: true}
    note: stop holding requests
  - variants: [all]
    produce: {topic: orders, values: [b]}
    note: the producer sends b again, to broker 2
  - start: 1
    note: broker 1 restarts
  - wait: {topic: orders, isr: [1, 2, 3]}
  - sleep: 2500

  - variants: [one]
    spotlight: 1
  - variants: [one]
    reveal: >
      Broker 1 came back as a follower, and truncated its log to match the new leader's. The producer
      has an acknowledgement for b, and will never learn of the loss.
  - spotlight: counters
  - variants: [one]
    explain: >
      The counters keep score: two records acknowledged, one lost. With acks=1, a single crash can do
      that, however many replicas there are.
  - variants: [all]
    expect: {topic: orders, values: [a, b], lost: []}
  - variants: [all]
    explain: >
      The producer sent b again, to the new leader, and nothing is lost. Failures still happen with
      acks=all, but the producer gets to see them.

  - variants: [all]
    stop: 1
    note: broker 1 shuts down
  - variants: [all]
    stop: 3
    note: broker 3 shuts down
  - variants: [all]
    wait: {topic: orders, isr: [2]}
  - variants: [all]
    sleep: 2500
  - hide: counters
  - show: min-isr
  - variants: [all]
    spotlight: [isr, min-isr]
  - variants: [all]
    explain: |
      But "all" means the current ISR, and that has just shrunk to one broker. One copy is no safer than acks=1.
      So a topic can state how many it needs. This one has min.insync.replicas=2.
  - variants: [all]
    predict:
      question: The ISR is too small, and the producer writes c with acks=all. What does it get?
      observe: error
      choices:
        - text: A success, at once
          value: none
          feedback: It would with min.insync.replicas=1, and c would have one copy.
        - text: An error, much later
          value: REQUEST_TIMED_OUT
          feedback: The leader checks the ISR's size before it appends anything.
        - {text: "An error, right away", value: NOT_ENOUGH_REPLICAS, correct: true}
  - variants: [all]
    produce: {topic: orders, values: [c], error: NOT_ENOUGH_REPLICAS}
    note: the producer tries to write c with acks=all
  - show: messages
  - variants: [all]
    spotlight: [producer, min-isr]
  - variants: [all]
    reveal: The leader rejects the write, instead of making a promise that one crash could break. Its log is unchanged.

  - variants: [all]
    predict:
      question: The producer falls back to acks=1, and the leader acknowledges c. Which records can a consumer read?
      observe: records
      choices:
        - text: Records a, b, c
          value: a, b, c
          feedback: The acks setting does not decide what is committed.
        - {text: "Records a, b", value: "a, b", correct: true}
        - text: No records
          value: none
          feedback: What was committed stays readable.
  - variants: [all]
    produce: {topic: orders, values: [c], acks: 1}
    note: the producer writes c with acks=1
  - show: consumer
  - variants: [all]
    consume: {topic: orders}
    note: a consumer reads
  - variants: [all]
    spotlight: [consumer, high-watermark, min-isr]
  - variants: [all]
    reveal: >
      Since KIP-966, a change in Kafka 3.7, the high watermark stops while the ISR is below the
      minimum. Older versions only rejected acks=all writes, and would have committed c with one copy.
  - variants: [all]
    explain: >
      The usual choice is three replicas, min.insync.replicas=2 and acks=all. One broker can then fail
      without losing acknowledged records or blocking writes for long.
