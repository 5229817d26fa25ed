version: 1
title: Diverging epochs
description: How a follower finds the exact offset at which its log differs from the leader's.
rules: [T05, E02]
only: [simulated]
terms:
  leader epoch: A counter of elections, stamped on each record.
cluster: {controllers: 1}
topics:
  orders: {replicas: [[1, 2, 3]]}
steps:
  - hide: all
  - show: [producer, 1, 2, 3, messages, offsets, roles, epochs, legend]
  - produce: {topic: orders, values: [a, b, c]}
    note: a producer writes a, b and c with acks=all
  - hold: {name: fetches, message: Fetch, to: 1}
    note: hold both followers' Fetch requests
  - wait: {fault: fetches, hits: 2}
  - produce: {topic: orders, values: [x, y], acks: 1}
    note: the producer writes x and y with acks=1
  - spotlight: 1
  - explain: >
      Broker 1 leads in leader epoch 0. Every replica has a, b and c, but no follower has copied x and y.

  - predict:
      question: A consumer reads from broker 1 now. What is the last record that it gets?
      observe: records
      choices:
        - {text: Record c, value: "a, b, c", correct: true}
        - text: Record y
          value: a, b, c, x, y
          feedback: The producer has its acknowledgement, but that commits nothing.
  - spotlight: [consumer, high-watermark]
  - consume: {topic: orders}
    note: a consumer reads
  - reveal: Records x and y are not committed, so Kafka is still free to take them back. It is about to.

  - hide: [consumer, high-watermark]
  - predict:
      question: Broker 1 crashes, and broker 2 takes over in epoch 1. The producer writes d and e. Which offset comes next?
      observe: log_end
      choices:
        - {text: Offset 5, value: 5, correct: true}
        - text: Offset 7
          value: 7
          feedback: Broker 2 has never heard of x and y.
  - kill: 1
    note: broker 1 crashes
  - wait: {topic: orders, leader: 2}
    note: broker 2 becomes the leader
  - release: {name: fetches, lost: true}
    note: stop holding requests
  - produce: {topic: orders, values: [d, e]}
    note: the producer writes d and e with acks=all
  - spotlight: [1, 2]
  - reveal: >
      A leader appends at the end of its own log. The logs now diverge: they are equally long, but
      have different records at the same offsets.

  - hide: producer
  - spotlight: epochs
  - explain: >
      How can the brokers notice, without comparing terabytes of records? Only one leader writes in
      each epoch. So two records with the same offset and the same epoch are the same record.

  - predict:
      question: We ask the new leader for the end offset of epoch 0. What does it return?
      observe: offset
      choices:
        - text: Offset 2
          value: 2
          feedback: That is its last record. An end offset is one past it.
        - {text: Offset 3, value: 3, correct: true}
        - text: Offset 5
          value: 5
          feedback: That is true only of broker 1's log.
  - epoch-end: {topic: orders, epoch: 0}
    note: ask broker 2 where epoch 0 ends
  - panel: epochs
  - spotlight: [2, epochs]
  - reveal: >
      Each replica has an epoch cache: a small table of where each epoch starts in its own log. An
      epoch ends where the next one starts.
  - panel: none

  - show: log-end
  - hold: {name: first, message: Fetch, from: 1, to: 2}
    note: hold broker 1's first request
  - start: 1
    note: broker 1 restarts
  - wait: {fault: first, hits: 1}
  - spotlight: [1, messages]
  - predict:
      question: >
        Broker 1 restarts. Its Fetch request names offset 5, and the epoch of its last record, 0. What
        is its log end offset just after the response?
      observe: log_end
      node: 1
      choices:
        - text: Offset 0
          value: 0
          feedback: Starting over would be safe, but far too slow.
        - {text: Offset 3, value: 3, correct: true}
        - text: Offset 5
          value: 5
          feedback: That would happen if the request had only an offset.
  - hold: {name: response, message: "response:Fetch", to: 1}
    note: prepare to pause after one response
  - release: {name: first}
    note: deliver the request
  - wait: {fault: response, hits: 1}
  - hold: {name: next, message: Fetch, from: 1, to: 2}
    note: hold broker 1's second request
  - release: {name: response}
    note: deliver the first response
  - wait: {fault: next, hits: 1}
  - spotlight: [1, messages]
  - reveal: >
      The leader's epoch 0 ends at 3, not 5, so it reported that instead of records. Broker 1 truncated
      exactly what differed.

  - hide: 3
  - panel: sequence
  - explain: >
      The request names the last epoch, and the response says where it ends: the diverging epoch. One
      round trip was enough here. After several quick failovers, it can take more.
  - panel: none
  - show: 3

  - release: {name: next}
    note: deliver broker 1's next request
  - wait: {topic: orders, isr: [1, 2, 3]}
  - expect: {topic: orders, lost: [x, y]}
  - show: [acknowledgements, counters]
  - spotlight: [1, counters]
  - explain: >
      Broker 1 fetched d and e. All replicas agree again, without comparing a single record. The price
      is x and y, which were acknowledged under acks=1, but which no consumer ever saw.
