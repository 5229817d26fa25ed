version: 1
title: Long polling
description: How clients that only pull still get new records at once.
rules: [F02, F03]
only: [simulated]
terms:
  Fetch request: A request for the records from a given offset on. Consumers and followers both use it.
  fetch.max.wait.ms: The longest time that a broker may keep a consumer's request waiting. The default is 500.
  purgatory: Where a broker parks requests that it cannot answer yet. They use no thread there.
  high watermark: The offset of the first record that is not committed. Consumers read below it.
  fetch.min.bytes: How much data must be available before the broker responds early. The default is 1.
cluster: {controllers: 1}
topics:
  orders: {replicas: [[1, 2, 3]]}
steps:
  - explain: >
      A broker never pushes records. Sending a Fetch request every millisecond would waste work, and
      sending one every second would add a second of delay. Kafka avoids both by letting the broker
      choose when to respond.

  - predict:
      question: >
        A consumer fetches with fetch.max.wait.ms=2000. The partition is empty, and nobody writes.
        When does the response arrive?
      observe: waited_ms
      choices:
        - text: At once, with no records
          value: 0..100
          feedback: The consumer would then ask again at once, in a busy loop.
        - {text: "After 2 seconds, with no records", value: 1900..2100, correct: true}
  - poll: {topic: orders, max_wait_ms: 2000, values: []}
    note: the consumer fetches
  - reveal: >
      The broker kept the request until its time ran out. An idle consumer therefore costs one small
      request per wait. This is called long polling.

  - panel: purgatory
  - poll: {topic: orders, max_wait_ms: 2000, pending: true, values: [a]}
    note: the consumer fetches again
  - sleep: 500
    note: half a second passes
  - explain: >
      The consumer's next request has been in the leader's purgatory for half a second. The two
      followers' requests wait there too: replication uses the same mechanism.
  - predict:
      question: >
        A producer writes a now. How long will the consumer's request have waited in total when the
        response arrives?
      observe: waited_ms
      choices:
        - {text: Just over half a second, value: 500..600, correct: true}
        - text: The full 2 seconds
          value: 1900..2100
          feedback: The wait is an upper limit, not an interval.
  - produce: {topic: orders, values: [a]}
    note: a producer writes a
  - await-poll:
    note: the consumer gets its response
  - reveal: >
      The write woke the followers' requests, their next fetches committed a, and that woke the
      consumer's request. It all took a few milliseconds. A longer wait adds no delay when there is
      data.

  - hold: {name: follower, message: Fetch, from: 3}
    note: hold the Fetch requests of broker 3
  - wait: {fault: follower, hits: 1}
  - predict:
      question: >
        Broker 3 cannot fetch for now. The consumer waits again, for up to 1 second. Right away, b is
        written with acks=1 and acknowledged. What does the consumer get?
      observe: records
      choices:
        - text: b, as soon as the leader has it
          value: b
          feedback: An append wakes followers. A consumer may not read b until it is committed.
        - {text: "Nothing, after the full second", value: none, correct: true}
  - poll: {topic: orders, max_wait_ms: 1000, pending: true}
    note: the consumer fetches
  - produce: {topic: orders, values: [b], acks: 1}
    note: the producer writes b with acks=1
  - await-poll:
    note: the consumer gets its response
  - reveal: >
      A follower's request waits for the log to grow. A consumer's waits for the high watermark to
      move. So acks=1 makes the producer's response faster, but does not get a record to consumers
      any sooner.

  - release: {name: follower}
    note: let broker 3 fetch again
  - wait: {topic: orders, high_watermark: 2}
  - predict:
      question: >
        Now b is committed and ready to read. The consumer fetches with fetch.min.bytes=10000, far
        more than the size of b, and waits up to 2 seconds. When does the response arrive?
      observe: waited_ms
      choices:
        - text: At once, because there is a record
          value: 0..100
          feedback: That is the behaviour with the default of 1 byte.
        - {text: After 2 seconds, value: 1900..2100, correct: true}
  - poll: {topic: orders, max_wait_ms: 2000, min_bytes: 10000, values: [b]}
    note: the consumer fetches with a minimum size
  - reveal: >
      The broker waited for more data, and sent b alone when the time ran out.

      A fetch completes when it has enough bytes or has waited long enough. Raising the minimum buys
      fewer, larger responses at the price of delay.
