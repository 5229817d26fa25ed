version: 1
title: Followers pull
description: How a record reaches the other replicas, and when it counts as committed.
rules: [H01, F03]
only: [simulated]
cluster: {controllers: 1}
topics:
  orders: {replicas: [[1, 2, 3]]}
steps:
  - hide: all
  - show: [producer, 1, messages]
  - produce: {topic: orders, values: [a]}
    note: a producer sends record a
  - explain: |
      The basics showed a whole topic. From here on, the picture shows only one partition.
      A producer has sent the record "a" to broker 1, which has appended it to the partition's log.

  - spotlight: [offsets, 1]
  - produce: {topic: orders, values: [b]}
    note: the producer sends record b
  - explain: |
      Record a has offset 0, and b has offset 1.
      The producer's request is called Produce, and the broker's response gives the record's offset.

  - predict:
      question: A consumer now reads a and b. What is in the log afterwards?
      observe: values
      choices:
        - text: No record
          value: none
          feedback: A queue would hand them over and forget them.
        - text: Record b
          value: b
          feedback: The newest record gets no special treatment.
        - {text: Records a and b, value: "a, b", correct: true}
  - hide: producer
  - spotlight: [consumer, 1]
  - consume: {topic: orders, values: [a, b]}
    note: a consumer reads from offset 0
  - reveal: >
      The consumer sent a Fetch request, for the records from some offset on. That request leaves the
      log as it is, and replication is built on it.

  - hide: [consumer, messages]
  - sleep: 2500
  - spotlight: [2, 3]
  - explain: |
      This partition has three replicas, so two more brokers have been copying the log all along.
      The picture has a row for each.

  - spotlight: roles
  - explain: >
      Broker 1 is the leader, and the others are followers. This lesson shows how a record gets from
      the leader to them, and when it is safe.

  - show: producer
  - predict:
      question: The producer sends record c to broker 2, a follower. What does broker 2 do?
      observe: error
      choices:
        - {text: It rejects the record, value: NOT_LEADER_OR_FOLLOWER, correct: true}
        - text: It passes the record on
          value: none
          feedback: Some databases do. A Kafka broker never forwards a write.
  - show: messages
  - spotlight: [producer, 2]
  - produce: {topic: orders, node: 2, values: [c], error: NOT_LEADER_OR_FOLLOWER}
    note: the producer sends c to broker 2
  - reveal: >
      Only the leader accepts writes, so that one broker decides the order of the records. The
      producer has to try again there.

  - hide: producer
  - spotlight: messages
  - hold: {name: first, message: Fetch, from: 3, to: 1}
    note: hold the Fetch requests of broker 3
  - wait: {fault: first, hits: 1}
  - explain: |
      How do records reach the followers? The leader never pushes them. Followers pull, with the same Fetch request as a consumer.
      To prove it, we are holding broker 3's requests in the network.

  - show: producer
  - spotlight: [2, 3]
  - produce: {topic: orders, values: [c], pending: true}
    note: the producer sends c to the leader
  - sleep: 200
  - expect: {topic: orders, node: 2, values: [a, b, c]}
  - expect: {topic: orders, node: 3, values: [a, b]}
  - explain: >
      Broker 2 fetched c. Broker 3 got nothing, although the path from the leader to it is open.
      No request, no records.

  - predict:
      question: Two of the three replicas have c. A new consumer reads from the leader. Which records does it get?
      observe: records
      choices:
        - text: None of them
          value: none
          feedback: Records a and b are safely on every replica.
        - {text: The first two, value: "a, b", correct: true}
        - text: All three
          value: a, b, c
          feedback: A majority is enough in Raft, but not in a Kafka partition.
  - spotlight: [consumer, 1]
  - consume: {topic: orders}
    note: a consumer reads from the leader
  - reveal: >
      Broker 3 could be the next leader, and then c would vanish. So the leader hides c until it is
      committed: known to be on every in-sync replica, since any of them could take over.

  - hide: consumer
  - show: [high-watermark, legend]
  - spotlight: high-watermark
  - explain: |
      The high watermark, or HW, marks the first offset that is not committed. Consumers read only the records before it.
      The leader's high watermark is 2, so c is still waiting.

  - predict:
      question: >
        We let exactly one of broker 3's requests through, and the response delivers c. All three
        replicas then have c. What is the leader's high watermark?
      observe: high_watermark
      choices:
        - {text: Offset 2, value: 2, correct: true}
        - text: Offset 3
          value: 3
          feedback: You can see every log. The leader only knows what it sent.
  - hold: {name: response, message: "response:Fetch", to: 3}
    note: prepare to let one request through
  - release: {name: first}
    note: deliver one Fetch request from broker 3
  - wait: {fault: response, hits: 1}
  - hold: {name: second, message: Fetch, from: 3, to: 1}
    note: hold its next request
  - release: {name: response}
    note: deliver the response
  - wait: {topic: orders, node: 3, values: [a, b, c]}
  - sleep: 200
  - spotlight: [3, high-watermark]
  - reveal: >
      The response might have been lost, so the leader needs proof. The proof is the next Fetch
      request: whoever asks for offset 3 has everything before it. We are still holding that one.

  - spotlight: [producer, acknowledgements, high-watermark]
  - release: {name: second}
    note: deliver the next Fetch request
  - await-produce:
    note: the producer gets its response
  - expect: {topic: orders, high_watermark: 3}
  - explain: >
      The proof arrived, and the high watermark moved to 3. Only now does the producer get its
      acknowledgement for c, which the lab draws as a tick. This is the usual producer setting, acks=all.

  - hide: 3
  - sleep: 1000
  - panel: sequence
  - produce: {topic: orders, values: [d]}
    note: the producer writes d, and nothing is held
  - explain: |
      In the lab's sequence diagram, time runs down, and the last rows are the write of d. Broker 3, left out here, does the same as broker 2.
      A commit takes two fetches: one copies the record, and the next confirms it.
