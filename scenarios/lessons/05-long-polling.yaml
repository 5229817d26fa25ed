version: 1
title: Long polling
description: How clients that only pull still get new records at once.
rules: [F02, F03]
only: [simulated]
terms:
  fetch.max.wait.ms: The consumer's limit on that wait. The default is 500.
cluster: {controllers: 1}
topics:
  orders: {replicas: [[1, 2, 3]]}
steps:
  - hide: all
  - show: [consumer, 1, messages, offsets, roles]
  - explain: |
      A broker never pushes records, so a consumer has to keep fetching. How often?
      Every millisecond would waste work. Every second would delay records by up to a second.

  - predict:
      question: A consumer with default settings fetches from this empty partition, and nobody writes. When does the response arrive?
      observe: waited_ms
      choices:
        - text: After 1 millisecond
          value: 0..100
          feedback: The consumer would fetch again at once, in a busy loop.
        - {text: After 500 milliseconds, value: 400..600, correct: true}
        - text: After 30 seconds
          value: 25000..35000
          feedback: Such a long silence would look like a dead broker.
  - poll: {topic: orders, values: []}
    note: the consumer fetches
  - spotlight: [consumer, messages]
  - reveal: >
      The broker kept the request for fetch.max.wait.ms, hoping for a record, and then responded
      without one. This is long polling.

  - spotlight: [consumer, purgatory]
  - poll: {topic: orders, max_wait_ms: 2000, pending: true, values: [a]}
    note: the consumer fetches again, and allows 2 seconds
  - sleep: 500
    note: half a second passes
  - explain: >
      This time the consumer allows 2 seconds. The broker has parked the request in its purgatory,
      where it waits without using a thread. The ring shows the time that is left.

  - spotlight: [2, 3, purgatory]
  - panel: purgatory
  - explain: The followers' requests are parked there too. Replication uses the very same mechanism.
  - panel: none

  - predict:
      question: >
        The consumer's request has waited half a second of its two. A producer writes a now. How long
        will the request have waited in the end?
      observe: waited_ms
      choices:
        - {text: About half a second, value: 500..600, correct: true}
        - text: About one second
          value: 900..1100
          feedback: No timer is involved once a record arrives.
        - text: About two seconds
          value: 1900..2100
          feedback: The wait is an upper limit, not an interval.
  - show: [producer, high-watermark, acknowledgements, legend]
  - produce: {topic: orders, values: [a]}
    note: a producer writes a
  - await-poll:
    note: the consumer gets its response
  - spotlight: consumer
  - reveal: A parked request completes as soon as there is something to return. A longer wait adds no delay.

  - hide: 3
  - panel: sequence
  - explain: >
      Follow the chain, with broker 2 standing for both followers. The write completed their parked
      fetches. Their next fetches committed a, and that completed the consumer's. It all took a few
      milliseconds.
  - panel: none
  - show: 3

  - hold: {name: follower, message: Fetch, from: 3, to: 1}
    note: hold the Fetch requests of broker 3
  - wait: {fault: follower, hits: 1}
  - predict:
      question: >
        Broker 3's requests are held. The consumer fetches and allows one second. Right away, b is
        written with acks=1 and acknowledged. What does the consumer get?
      observe: records
      choices:
        - text: Record b
          value: b
          feedback: Acknowledged is not the same as committed.
        - {text: No record, value: none, correct: true}
  - poll: {topic: orders, max_wait_ms: 1000, pending: true}
    note: the consumer fetches
  - produce: {topic: orders, values: [b], acks: 1}
    note: the producer writes b with acks=1
  - await-poll:
    note: the consumer gets its response
  - spotlight: [consumer, high-watermark]
  - reveal: >
      A follower's request waits for the log to grow, but a consumer's waits for the high watermark.
      So acks=1 speeds up the producer's response, and gets nothing to consumers sooner.

  - release: {name: follower}
    note: let broker 3 fetch again
  - wait: {topic: orders, high_watermark: 2}
  - predict:
      question: >
        Now b is committed. The consumer sets fetch.min.bytes=10000, far more than the size of b, and
        allows 2 seconds. Nobody writes. What does it get?
      observe: records
      choices:
        - {text: Record b, value: b, correct: true}
        - text: No record
          value: none
          feedback: Then a quiet topic would never deliver its last records.
  - poll: {topic: orders, max_wait_ms: 2000, min_bytes: 10000}
    note: the consumer fetches with a minimum size
  - spotlight: consumer
  - reveal: >
      It got b, but only after the full 2 seconds. A fetch completes when it has enough bytes or has
      waited long enough. Raising the minimum buys fewer, larger responses at the price of delay.
