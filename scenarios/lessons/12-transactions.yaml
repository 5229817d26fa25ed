version: 1
title: Transactions and the last stable offset
description: Why one open transaction hides later records, and what an abort leaves in the log.
rules: [X03, F03]
only: [simulated]
terms:
  transaction: A group of writes that a producer commits or aborts as a whole.
  transaction coordinator: The broker that records the outcome.
  librdkafka: The C library under many Python, Go and .NET clients.
cluster:
  controllers: 1
  config: {transaction.state.log.num.partitions: 1}
topics:
  orders: {replicas: [[1, 2, 3]]}
steps:
  - hide: all
  - show: [producer, 1, 2, 3, messages, offsets, roles, high-watermark, legend]
  - produce: {topic: orders, values: [a]}
    note: a producer writes a
  - sleep: 500
  - explain: |
      So far, "committed" meant replicated. A transaction adds a second question: has the producer decided to keep its records?
      The log starts with one ordinary record, a.

  - predict:
      question: A producer writes t at offset 1 in a transaction, and leaves it open. What is the high watermark?
      observe: high_watermark
      choices:
        - text: Offset 1
          value: 1
          feedback: The high watermark is only about replication.
        - {text: Offset 2, value: 2, correct: true}
  - produce: {topic: orders, values: [t], transaction: payments}
    note: a producer writes t in a transaction
  - spotlight: high-watermark
  - reveal: Transactional records are not buffered anywhere. They go straight into the log, and to the followers.

  - hide: 3
  - produce: {topic: orders, values: [b]}
    note: another producer writes b, outside any transaction
  - explain: >
      Replication works as always, so one follower is enough for our picture. Another producer has added
      b, which belongs to no transaction.

  - predict:
      question: A consumer that is set to read_committed must never see an aborted record. What does it get now?
      observe: records
      choices:
        - {text: Record a, value: a, correct: true}
        - text: Records a, b
          value: a, b
          feedback: If t were committed later, it would arrive out of order.
        - text: Records a, t, b
          value: a, t, b
          feedback: The transaction might still be aborted.
  - show: [consumer, last-stable-offset]
  - poll: {topic: orders, consumer: careful, read_committed: true}
    note: a read_committed consumer fetches
  - hide: producer
  - spotlight: [consumer, last-stable-offset]
  - reveal: >
      It stops at the last stable offset, or LSO: where the oldest open transaction starts, or else
      the high watermark. One open transaction blocks every later record, from any producer.

  - predict:
      question: The log has three records, and the producer commits its transaction. What is the last stable offset afterwards?
      observe: last_stable_offset
      choices:
        - text: Offset 2
          value: 2
          feedback: With no open transaction, nothing blocks b either.
        - text: Offset 3
          value: 3
          feedback: Close, but the commit itself has to be stored somewhere.
        - {text: Offset 4, value: 4, correct: true}
  - commit: {transaction: payments}
    note: the producer commits its transaction
  - sleep: 500
  - spotlight: [1, last-stable-offset]
  - reveal: >
      The transaction coordinator wrote a commit marker, C, at offset 3. It is replicated like any record,
      but applications never see it. That is why offsets can have gaps.

  - hide: last-stable-offset
  - poll: {topic: orders, consumer: careful, read_committed: true, values: [t, b]}
    note: the consumer fetches again, and gets t and b
  - spotlight: consumer
  - explain: With the transaction committed, the consumer gets t and b, in order.

  - predict:
      question: >
        A second transaction writes u and aborts. Then c is written. A Java consumer reads from offset 0,
        with its default isolation.level. What follows a, t and b?
      observe: records
      choices:
        - text: Just record c
          value: a, t, b, c
          feedback: An abort deletes nothing.
        - {text: Records u and c, value: "a, t, b, u, c", correct: true}
        - text: No record
          value: a, t, b
          feedback: This consumer reads up to the high watermark.
  - produce: {topic: orders, values: [u], transaction: payments}
    note: the producer writes u in a new transaction
  - abort: {transaction: payments}
    note: it aborts that transaction
  - wait: {topic: orders, last_stable_offset: 6}
  - produce: {topic: orders, values: [c]}
    note: the other producer writes c
  - sleep: 2500
  - poll: {topic: orders, consumer: default}
    note: a read_uncommitted consumer fetches
  - spotlight: [consumer, 1]
  - reveal: >
      The aborted record stays in the log, followed by an abort marker, A. The Java client's default, read_uncommitted, hands it to
      the application.

  - explain: >
      Check your own client, because defaults differ. In librdkafka, isolation.level defaults to
      read_committed, so the same program can see different records in another language.

  - predict:
      question: The read_committed consumer has seen a, t and b. What does it get next?
      observe: records
      choices:
        - text: No record
          value: none
          feedback: Only an open transaction blocks it, and this one has ended.
        - text: Records u and c
          value: u, c
          feedback: The broker does send both, but the application never sees u.
        - {text: Just record c, value: c, correct: true}
  - sleep: 2500
  - poll: {topic: orders, consumer: careful, read_committed: true}
    note: the read_committed consumer fetches
  - spotlight: consumer
  - reveal: The broker sent u too, along with a list of aborted transactions, and the client dropped it.

  - hide: consumer
  - produce: {topic: orders, values: [v], transaction: payments}
    note: the producer writes v in a new transaction
  - hold: {name: fetches, message: Fetch, to: 1}
    note: hold the followers' Fetch requests
  - wait: {fault: fetches, hits: 2}
  - produce: {topic: orders, values: [d], acks: 1}
    note: the other producer writes d with acks=1
  - expect: {topic: orders, last_stable_offset: 7, high_watermark: 8, log_end: 9}
  - spotlight: [last-stable-offset, high-watermark, log-end]
  - explain: |
      Now v is in an open transaction, and d is not replicated yet. That separates a log's three limits.
      Followers read to the log end, read_uncommitted consumers to the high watermark, and read_committed consumers to the LSO.
