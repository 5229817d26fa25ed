version: 1
title: Fetch sessions
description: How a client follows many partitions without listing them in every request.
rules: [S01]
only: [simulated]
terms:
  Fetch request: A request for records. It can cover many partitions of one broker.
  fetch offset: The offset from which a client wants to read a partition.
  fetch session: A broker's memory of one client's partitions and fetch offsets (KIP-227).
  full fetch: A request that lists every partition. It can create a session.
  incremental fetch: A request within a session. It lists only what has changed.
  session epoch: A counter in each request of a session, by which the broker detects a missed request.
cluster: {brokers: 2, controllers: 1}
topics:
  orders: {replicas: [[1, 2], [1, 2], [1, 2], [1, 2], [1, 2], [1, 2]]}
steps:
  - explain: >
      This topic has six partitions, all led by broker 1. The picture shows partition 0. A client sends
      one Fetch request for all of them, with a fetch offset for each. Real followers do this for
      thousands of partitions, most of them idle.

  - predict:
      question: >
        A consumer fetches all six partitions in the original way, without any session. All are
        empty. How many partitions does the response list?
      observe: returned_partitions
      choices:
        - text: None, because there is no data
          value: 0
          feedback: The broker does not know what this client has seen, so it must report everything.
        - {text: All six, value: 6, correct: true}
  - poll: {topic: orders}
    note: the consumer fetches without a session
  - reveal: >
      Six entries went out and six came back, to say that nothing happened. This repeats twice a
      second. The cost grows with the number of partitions, not with the amount of data.

  - panel: sessions
  - poll: {topic: orders, session: true}
    note: the consumer sends a full fetch and asks for a session
  - explain: >
      This time the consumer asked for a fetch session. It sent one full fetch, and the broker stored
      the six partitions under a session id. From now on, each request is an incremental fetch with
      that id and the next session epoch.
  - predict:
      question: >
        The consumer still wants all six partitions, from the same offsets. How many does its next
        request list?
      observe: requested_partitions
      choices:
        - {text: None, value: 0, correct: true}
        - text: All six
          value: 6
          feedback: The broker already has all six in the session.
  - poll: {topic: orders, session: true}
    note: the consumer sends an incremental fetch
  - reveal: >
      An empty request means "the same as before". The response was empty too. An idle fetch now has
      the same size for six partitions as for six thousand.

  - predict:
      question: >
        A producer writes a to partition 0. The consumer does not know that, and again lists no
        partition. What does it receive?
      observe: records
      choices:
        - text: Nothing, because it asked for nothing
          value: none
          feedback: Leaving a partition out keeps it in the session. Removing one is explicit.
        - {text: Record a, value: a, correct: true}
  - produce: {topic: orders, values: [a]}
    note: a producer writes a to partition 0
  - poll: {topic: orders, session: true}
    note: the consumer sends an incremental fetch
  - reveal: >
      The broker checks every partition in the session, and lists those with news: records, an error,
      or a changed offset such as the high watermark. Here that was one of six.

  - predict:
      question: The consumer has read a. How many partitions does its next request list?
      observe: requested_partitions
      choices:
        - text: None, the broker knows what it sent
          value: 0
          feedback: The broker never advances a fetch offset by itself. It would send a again.
        - {text: One, value: 1, correct: true}
        - text: All six
          value: 6
          feedback: The other five fetch offsets have not changed.
  - poll: {topic: orders, session: true, values: []}
    note: the consumer sends an incremental fetch
  - reveal: >
      The fetch offset of partition 0 moved from 0 to 1, so the consumer reported that one change. The
      client stays in charge of its position.

  - stop: 1
    note: broker 1 shuts down
  - start: 1
    note: broker 1 starts again
  - wait: {topic: orders, isr: [1, 2]}
  - move-leader: {topic: orders, to: 1}
    note: broker 1 leads partition 0 again
  - predict:
      question: >
        Broker 1 has restarted, and leads partition 0 again. The consumer continues its session. What
        is the response?
      observe: error
      choices:
        - text: Success, the session was restored
          value: none
          feedback: Sessions are neither written to disk nor replicated.
        - {text: "An error: unknown session", value: FETCH_SESSION_ID_NOT_FOUND, correct: true}
  - poll: {topic: orders, session: true, error: FETCH_SESSION_ID_NOT_FOUND}
    note: the consumer sends an incremental fetch
  - reveal: >
      A session is only a cache in the broker's memory, and can also be evicted. That is harmless: the
      client knows its offsets, and starts a new session with one full fetch.
