version: 1
title: Retries and idempotence
description: Why a retry can store a record twice, and how sequence numbers prevent it.
rules: [X01, X02]
only: [simulated]
terms:
  acknowledgement: The leader's response to a successful write. It has the record's offset.
  idempotent: Safe to repeat.
  producer ID: A number that a producer gets when it starts.
  sequence number: A producer's count of its records in one partition.
cluster: {controllers: 1}
topics:
  orders: {replicas: [[1, 2, 3]]}
steps:
  - hide: all
  - show: [producer, 1, messages, offsets, acknowledgements]
  - produce: {topic: orders, values: [a]}
    note: a producer writes a
  - spotlight: acknowledgements
  - explain: >
      A write takes two messages: the request, and the acknowledgement that earns record a its tick.
      Either can be lost. The producer cannot see this log, so the response is all that it knows.

  - predict:
      question: >
        The producer sends b. The request arrives, but the connection breaks before the response is
        sent. The producer gets a network error. What is in the log?
      observe: values
      choices:
        - {text: a and b, value: "a, b", correct: true}
        - text: a alone
          value: a
          feedback: Nothing undoes an append when its producer disconnects.
  - client-fault: {action: drop-response, api: Produce, count: 1}
  - produce: {topic: orders, values: [b], error: NETWORK_EXCEPTION}
    note: the producer sends b, and the connection breaks
  - reveal: >
      Record b is stored, but has no tick. Had the request been lost instead, the producer would have
      seen the same error. After a network error or a timeout, the outcome of a write is unknown.

  - predict:
      question: >
        Giving up could lose b, so the producer sends the same request again. This time the response
        arrives. What is in the log?
      observe: values
      choices:
        - text: a, then b once
          value: a, b
          feedback: The broker never compares values. Two equal records may be two real orders.
        - {text: "a, then b twice", value: "a, b, b", correct: true}
  - produce: {topic: orders, values: [b]}
    note: the producer sends b again
  - spotlight: counters
  - reveal: >
      To the broker, a retry looks like a new write. The producer saw one success, but consumers will
      read b twice. If b is a payment, someone pays twice. This is at-least-once delivery.

  - produce: {topic: orders, values: [c], producer: p, sequence: 0}
    note: an idempotent producer writes c, with sequence number 0
  - hide: counters
  - explain: >
      An idempotent producer labels what it sends with its producer ID and a sequence number. Record c
      is #0. For each producer ID, the leader remembers the numbers and offsets of the last five
      batches.

  - client-fault: {action: drop-response, api: Produce, count: 1}
  - produce: {topic: orders, values: [d], producer: p, sequence: 1, error: NETWORK_EXCEPTION}
    note: it sends d, with sequence number 1, and the connection breaks
  - predict:
      question: >
        Again an acknowledgement is lost, this time for d. The producer retries d with the same
        sequence number, 1. What does the leader respond?
      observe: offset
      choices:
        - {text: Success at offset 4, value: 4, correct: true}
        - text: Success at offset 5
          value: 5
          feedback: That would be a second copy. The leader recognizes this number.
        - text: A duplicate error
          value: none
          feedback: The write did succeed, and that is what the producer needs to know.
  - produce: {topic: orders, values: [d], producer: p, sequence: 1}
    note: the producer retries d, with sequence number 1
  - reveal: >
      The leader already has #1 from this producer. It appends nothing, and repeats the
      acknowledgement that was lost. Record d gets its tick, and is stored once.

  - show: [2, 3, roles]
  - client-fault: {action: drop-response, api: Produce, count: 1}
  - produce: {topic: orders, values: [e], producer: p, sequence: 2, error: NETWORK_EXCEPTION}
    note: the producer sends e, with sequence number 2, and the connection breaks
  - predict:
      question: >
        The followers have been copying all along. The acknowledgement of e is lost, and now broker 1
        crashes. The producer retries e at the new leader. Where does the log end?
      observe: log_end
      choices:
        - {text: "At 6, with e stored once", value: 6, correct: true}
        - text: At 7, with e stored again
          value: 7
          feedback: The numbers are not only in the old leader's memory.
  - kill: 1
    note: broker 1 crashes
  - wait: {topic: orders, leader: 2}
    note: broker 2 becomes the leader
  - produce: {topic: orders, values: [e], producer: p, sequence: 2}
    note: the producer retries e, with sequence number 2
  - reveal: >
      The producer ID and the sequence number are stored in the log, with the records. Every follower
      learns them as it copies, so a new leader recognizes the retry too.

  - hide: [1, 3]
  - predict:
      question: >
        The application restarts, and so gets a new producer ID. It is unsure about e, and sends it
        once more. Which offset is in the response?
      observe: offset
      choices:
        - text: 5, that of the earlier e
          value: 5
          feedback: The leader compares producer IDs and sequence numbers, never values.
        - {text: "6, that of a second e", value: 6, correct: true}
  - produce: {topic: orders, values: [e], producer: restarted, sequence: 0}
    note: a new producer sends e, with sequence number 0
  - reveal: >
      Idempotence covers only the retries that one producer makes by itself. If your code sends a
      record again, that is a new record. To detect those, give each order an ID that consumers check.

  - hide: messages
  - panel: clients
  - explain: >
      Each error in this timeline hid a write that had succeeded.

      The setting is enable.idempotence. It is on by default in today's Java client, but off in
      librdkafka, on which many other clients are built.
