version: 1
title: Fetch sessions
description: How a client follows many partitions without listing them in every request.
rules: [S01]
only: [simulated]
terms:
  fetch offset: Where a client wants to continue in a partition.
  incremental fetch: A request within a session.
cluster: {brokers: 1, controllers: 1}
topics:
  orders: {replicas: [[1], [1], [1], [1], [1], [1]]}
steps:
  - hide: all
  - show: [consumer, 1, messages, offsets]
  - explain: >
      This broker has six partitions of one topic, and the picture shows the first. One Fetch request
      covers them all, with a fetch offset for each. Real followers fetch thousands, most of them idle.

  - predict:
      question: A consumer fetches all six partitions in the original way. All are empty. How many does the response list?
      observe: returned_partitions
      choices:
        - text: Zero partitions
          value: 0
          feedback: The broker cannot know what this client has already seen.
        - text: One partition
          value: 1
          feedback: Each partition has its own state to report.
        - {text: Six partitions, value: 6, correct: true}
  - poll: {topic: orders}
    note: the consumer fetches
  - spotlight: [consumer, messages]
  - reveal: >
      Six entries went out and six came back, to report that nothing happened. That repeats twice a
      second. The cost grows with the number of partitions, not with the data.

  - poll: {topic: orders, session: true}
    note: the consumer lists all six, and requests a session
  - explain: >
      This time the consumer requested a fetch session (KIP-227). The broker gave it an id, which the
      consumer puts in its next requests, along with a counter that exposes a missed request.

  - predict:
      question: The consumer still wants all six partitions, from the same offsets. How many does its next request list?
      observe: requested_partitions
      choices:
        - {text: Zero partitions, value: 0, correct: true}
        - text: One partition
          value: 1
          feedback: A request may be entirely empty.
        - text: Six partitions
          value: 6
          feedback: The session already has all six, with their offsets.
  - poll: {topic: orders, session: true}
    note: the consumer fetches in its session
  - panel: sessions
  - spotlight: [consumer, messages]
  - reveal: >
      The broker remembers the partitions, so an empty incremental fetch means "as before". Idling
      takes as few bytes for six thousand partitions as for six.
  - panel: none

  - predict:
      question: A producer writes a to the first partition. The consumer again lists no partition. What does it get?
      observe: records
      choices:
        - text: No record
          value: none
          feedback: A partition stays in the session until it is removed explicitly.
        - {text: Record a, value: a, correct: true}
  - show: producer
  - produce: {topic: orders, values: [a]}
    note: a producer writes a
  - poll: {topic: orders, session: true, returned_partitions: 1}
    note: the consumer fetches in its session
  - spotlight: [consumer, messages]
  - reveal: >
      The broker checks every partition in the session, and lists those with news: records, an error or
      a new high watermark. Here that was one of six.

  - hide: producer
  - predict:
      question: The consumer has read a. How many partitions does its next request list?
      observe: requested_partitions
      choices:
        - text: Zero partitions
          value: 0
          feedback: The broker never advances a fetch offset. It would send a again.
        - {text: One partition, value: 1, correct: true}
        - text: Six partitions
          value: 6
          feedback: The other five fetch offsets have not changed.
  - poll: {topic: orders, session: true, values: []}
    note: the consumer fetches in its session
  - spotlight: [consumer, messages]
  - reveal: >
      One fetch offset moved from 0 to 1, so the consumer reported that one change. The client stays
      in charge of its position.

  - predict:
      question: The broker restarts cleanly, and the consumer sends its next incremental fetch. How does the broker respond?
      observe: error
      choices:
        - {text: It returns an error, value: FETCH_SESSION_ID_NOT_FOUND, correct: true}
        - text: It carries on as before
          value: none
          feedback: Sessions are neither written to disk nor replicated.
  - stop: 1
    note: broker 1 shuts down
  - start: 1
    note: broker 1 starts again
  - wait: {topic: orders, leader: 1}
  - poll: {topic: orders, session: true, error: FETCH_SESSION_ID_NOT_FOUND}
    note: the consumer fetches in its session
  - spotlight: [consumer, messages]
  - reveal: >
      A session is only a cache in the broker's memory. Losing it is harmless: the client knows its
      offsets, and starts a new session by listing every partition once.
