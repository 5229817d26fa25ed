version: 1
title: Transactions and the last stable offset
description: Why one open transaction hides later records, and what an abort leaves in the log.
rules: [X03, F03]
only: [simulated]
terms:
  transaction: A group of writes that a producer commits or aborts as a whole.
  high watermark: The offset of the first record that is not yet on all in-sync replicas.
  read_committed: A consumer setting that hides the records of open and aborted transactions.
  last stable offset: The first offset of the oldest open transaction, or else the high watermark.
  transaction coordinator: The broker that records a transaction's outcome and informs its partitions.
  marker: A control record that ends a transaction in one partition. Applications never see it.
  read_uncommitted: The default consumer setting. It returns every record below the high watermark.
cluster:
  controllers: 1
  config: {transaction.state.log.num.partitions: 1}
topics:
  orders: {replicas: [[1, 2, 3]]}
steps:
  - produce: {topic: orders, values: [a]}
    note: a producer writes a
  - explain: >
      So far, "committed" meant replicated. A transaction adds a second question: has the producer
      decided to keep its records? The log has one ordinary record, a. Now a second producer opens a
      transaction.

  - predict:
      question: >
        That producer writes t at offset 1, and leaves its transaction open. What is the high
        watermark?
      observe: high_watermark
      choices:
        - text: "1: t waits for the commit"
          value: 1
          feedback: The high watermark is only about replication. It knows nothing of transactions.
        - {text: "2: t is replicated as usual", value: 2, correct: true}
  - produce: {topic: orders, values: [t], transaction: payments}
    note: the second producer writes t in a transaction
  - reveal: >
      Transactional records are not buffered anywhere. They go straight into the log and to the
      followers. Hiding them is left to the moment when they are read.

  - produce: {topic: orders, values: [b]}
    note: the first producer writes b, outside any transaction
  - predict:
      question: >
        The first producer has added b, which belongs to no transaction. What does a read_committed
        consumer get?
      observe: records
      choices:
        - text: a and b, skipping t
          value: a, b
          feedback: If t were committed later, the consumer would get it after b, out of order.
        - {text: Only a, value: a, correct: true}
        - text: a, t and b
          value: a, t, b
          feedback: The transaction might still be aborted.
  - poll: {topic: orders, consumer: careful, read_committed: true}
    note: a read_committed consumer fetches
  - reveal: >
      Records are delivered in offset order, so this consumer stops at the last stable offset, which
      is 1. One open transaction holds back everything behind it, from every producer, until it ends
      or times out.

  - predict:
      question: >
        The log has three records, and its end offset is 3. The producer commits. What is the last
        stable offset afterwards?
      observe: last_stable_offset
      choices:
        - text: "2: just after t"
          value: 2
          feedback: With no open transaction, nothing holds back b either.
        - text: "3: just after b"
          value: 3
          feedback: Close, but the commit itself has to be stored somewhere.
        - {text: "4", value: 4, correct: true}
  - commit: {transaction: payments}
    note: the second producer commits
  - sleep: 500
  - reveal: >
      The transaction coordinator wrote a commit marker at offset 3. It is replicated like any record,
      so a new leader would know the outcome too. Markers are why consumers see gaps in offsets.
  - poll: {topic: orders, consumer: careful, read_committed: true, values: [t, b]}
    note: the consumer fetches again, and gets t and b

  - produce: {topic: orders, values: [u], transaction: payments}
    note: the second producer writes u in a new transaction
  - abort: {transaction: payments}
    note: it aborts that transaction
  - wait: {topic: orders, last_stable_offset: 6}
  - produce: {topic: orders, values: [c]}
    note: the first producer writes c
  - predict:
      question: >
        A second transaction wrote u and was aborted. Then c was written. A new consumer reads from
        the start, with the default setting, read_uncommitted. What does it get?
      observe: records
      choices:
        - text: a, t, b, c
          value: a, t, b, c
          feedback: An abort deletes nothing. It only appends a marker.
        - {text: "a, t, b, u, c", value: "a, t, b, u, c", correct: true}
  - poll: {topic: orders, consumer: default}
    note: a read_uncommitted consumer fetches
  - reveal: >
      The aborted record is still in the log, and a consumer with default settings processes it.
      Transactions protect only consumers that ask for it.

  - predict:
      question: The read_committed consumer has seen a, t and b. What does it get next?
      observe: records
      choices:
        - text: Nothing, because u blocks it
          value: none
          feedback: Only an open transaction holds back the last stable offset.
        - {text: Only c, value: c, correct: true}
  - poll: {topic: orders, consumer: careful, read_committed: true}
    note: the read_committed consumer fetches
  - reveal: >
      The broker sent u too, with a list of aborted transactions, and the client dropped it.

      A log has three limits: followers read to its end, read_uncommitted consumers to the high
      watermark, and read_committed consumers to the last stable offset.
