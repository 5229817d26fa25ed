version: 1
title: Diverging epochs
description: How a follower finds the exact offset at which its log differs from the leader's.
rules: [T05, E02]
only: [simulated]
terms:
  leader epoch: A counter that increases with every change of leader. Each record is stamped with it.
  diverge: To have different records at the same offset.
  epoch cache: A replica's list of the leader epochs in its log, each with its first offset.
  log end offset: The offset that a replica's next record will get.
  truncate: To remove records from the end of a log.
  diverging epoch: The part of a Fetch response that tells a follower where its epoch ends on the leader.
cluster: {controllers: 1}
topics:
  orders: {replicas: [[1, 2, 3]]}
steps:
  - produce: {topic: orders, values: [a, b]}
    note: a producer writes a and b with acks=all
  - hold: {name: fetches, message: Fetch, to: 1}
    note: hold both followers' Fetch requests
  - wait: {fault: fetches, hits: 2}
  - produce: {topic: orders, values: [x, y], acks: 1}
    note: the producer writes x and y with acks=1
  - explain: >
      Broker 1 leads in leader epoch 0. Everyone has a and b, but no follower has copied x and y yet.
      Now broker 1 crashes.

  - predict:
      question: >
        Broker 2 takes over in epoch 1, and the producer writes c and d. Offsets 2 and 3 are taken on
        broker 1's disk. Which offset does c get?
      observe: offset
      choices:
        - {text: Offset 2, value: 2, correct: true}
        - text: Offset 4, because offsets are never reused
          value: 4
          feedback: Broker 2 has never heard of x and y. It appends at the end of its own log.
  - kill: 1
    note: broker 1 crashes
  - wait: {topic: orders, leader: 2}
    note: broker 2 becomes the leader
  - release: {name: fetches, lost: true}
    note: stop holding requests
  - produce: {topic: orders, values: [c, d]}
    note: the producer writes c and d with acks=all
  - reveal: >
      The logs now diverge. Both have four records, so comparing lengths would call them equal. But
      only one leader writes in each epoch, so an offset and an epoch together identify a record. Here
      x is (2, epoch 0), and c is (2, epoch 1).

  - panel: epochs
  - predict:
      question: >
        Each replica has an epoch cache. Broker 1's says that epoch 0 runs up to offset 4. We ask the
        new leader where epoch 0 ends. What does it say?
      observe: offset
      choices:
        - {text: At offset 2, value: 2, correct: true}
        - text: At offset 4
          value: 4
          feedback: The leader responds from its own log, in which offsets 2 and 3 belong to epoch 1.
  - epoch-end: {topic: orders, epoch: 0}
    note: ask broker 2 where epoch 0 ends
  - reveal: >
      An epoch ends where the next one starts, and broker 2 started epoch 1 at offset 2. Any record of
      epoch 0 from that offset on is not in the leader's log.

  - predict:
      question: >
        Broker 1 restarts and fetches: "I want offset 4, and my last record is from epoch 0." What is
        its log end offset after it has handled the first response?
      observe: log_end
      node: 1
      choices:
        - text: "4: there was nothing new to fetch"
          value: 4
          feedback: Without the epoch in the request, that would happen, and x and y would stay.
        - {text: "2: it removed x and y", value: 2, correct: true}
        - text: "0: it copies the whole log again"
          value: 0
          feedback: That would be safe, but a real log can have terabytes.
  - hold: {name: response, message: "response:Fetch", to: 1}
    note: prepare to pause after one response
  - start: 1
    note: broker 1 restarts
  - wait: {fault: response, hits: 1}
  - hold: {name: next, message: Fetch, from: 1}
    note: hold broker 1's second request
  - release: {name: response}
    note: deliver the first response
  - wait: {fault: next, hits: 1}
  - reveal: >
      The leader saw that offset 4 lies beyond its end of epoch 0. Instead of records it returned a
      diverging epoch: "epoch 0 ends at offset 2". Broker 1 truncated exactly what differed. After
      several quick failovers this can take more than one round.

  - predict:
      question: Broker 1 continues to fetch. What is in its log at the end?
      observe: values
      node: 1
      choices:
        - {text: "a, b, c, d", value: "a, b, c, d", correct: true}
        - text: a, b, c, d, x, y
          value: a, b, c, d, x, y
          feedback: Kafka never merges logs. Only the producer could send x and y again.
  - release: {name: next}
    note: deliver broker 1's next request
  - wait: {topic: orders, isr: [1, 2, 3]}
  - expect: {topic: orders, lost: [x, y]}
  - reveal: >
      All replicas agree again, without comparing a single record. The price is x and y, which were
      acknowledged under acks=1 but never committed. No consumer has seen them.
