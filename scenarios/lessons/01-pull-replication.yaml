version: 1
title: Followers pull
description: How a record reaches the other replicas, and when it counts as committed.
rules: [H01, F03]
only: [simulated]
terms:
  partition: An ordered log of records. A topic consists of one or more partitions.
  broker: A Kafka server.
  replica: One broker's copy of a partition.
  leader: The replica that accepts all writes to a partition.
  follower: Any replica other than the leader. It copies the leader's log.
  producer: A client that writes records.
  offset: A record's position in the log, counted from 0.
  log end offset: The offset that a replica's next record will get.
  Fetch request: A request for the records from a given offset on.
  consumer: A client that reads records.
  committed: Known by the leader to be on every replica that is in sync with it.
  high watermark: The offset of the first record that is not committed.
cluster: {controllers: 1}
topics:
  orders: {replicas: [[1, 2, 3]]}
steps:
  - explain: >
      Kafka keeps several replicas of each partition, so that losing a broker loses no data. Each
      row in the picture is one replica. Broker 1 is the leader, and brokers 2 and 3 are followers.
  - predict:
      question: >
        All three brokers are healthy. A producer sends record a to broker 2, a follower. What
        happens?
      observe: error
      choices:
        - text: Broker 2 accepts it and passes it on
          value: none
          feedback: Some databases work that way. A Kafka broker never forwards a write.
        - {text: Broker 2 rejects it, value: NOT_LEADER_OR_FOLLOWER, correct: true}
  - produce: {topic: orders, node: 2, values: [a], error: NOT_LEADER_OR_FOLLOWER}
    note: a producer sends a to broker 2
  - reveal: >
      Only the leader accepts writes, so that a single broker decides the order of the records. The
      producer looks up the leader and tries again.

  - produce: {topic: orders, values: [a]}
    note: the producer sends a to broker 1
  - wait: {topic: orders, node: 3, high_watermark: 1}
  - explain: >
      The leader stored record a at offset 0. Moments later both
      followers had it too, so every log end offset is 1. But who started that copy? We can find
      out by blocking one direction.

  - hold: {name: first, message: Fetch, from: 3}
    note: hold the Fetch requests of broker 3
  - wait: {fault: first, hits: 1}
  - predict:
      question: >
        The network now holds back every Fetch request from broker 3. Messages from the leader to
        broker 3 still get through. The producer writes b. What does broker 3 have afterwards?
      observe: values
      node: 3
      choices:
        - text: a and b, because the leader sends b
          value: a, b
          feedback: The path from the leader is open, but the leader never uses it on its own.
        - {text: Only a, value: a, correct: true}
  - produce: {topic: orders, values: [b], pending: true}
    note: the producer writes b
  - sleep: 200
  - reveal: >
      Followers pull. Each one sends Fetch requests in a loop, and the leader only responds. Broker 2
      asked for offset 1 and got b. Broker 3's request never arrived, so it got nothing.

  - predict:
      question: >
        Two of the three replicas have b, including the leader. A consumer now reads from the
        leader. Which records does it get?
      observe: records
      choices:
        - text: a and b, because a majority has b
          value: a, b
          feedback: Raft and Paxos commit on a majority. Kafka's partitions do not.
        - {text: Only a, value: a, correct: true}
        - text: Nothing, until broker 3 is back
          value: none
          feedback: Record a is on all three replicas, so it stays readable.
  - consume: {topic: orders}
    note: a consumer reads from the leader
  - reveal: >
      Consumers see only committed records: those below the high watermark, which is still 1. Broker
      3 could be the next leader. If it took over now, a consumer that had read b would have seen a
      record that no longer exists.

  - hold: {name: response, message: "response:Fetch", to: 3}
    note: prepare to let one request through
  - release: {name: first}
    note: deliver one Fetch request from broker 3
  - wait: {fault: response, hits: 1}
  - hold: {name: second, message: Fetch, from: 3}
    note: hold its next request
  - predict:
      question: >
        We let exactly one of broker 3's requests through, and its response with b is about to
        arrive. Then all three replicas have b. What is the leader's high watermark?
      observe: high_watermark
      choices:
        - {text: Still 1, value: 1, correct: true}
        - text: 2, because every replica has b
          value: 2
          feedback: You can see that every replica has b. The leader only knows that it sent b.
  - release: {name: response}
    note: deliver the response
  - wait: {topic: orders, node: 3, values: [a, b]}
  - sleep: 200
  - reveal: >
      The response could have been lost, so the leader needs proof. Followers send no separate
      confirmation. The proof is their next Fetch request: whoever asks for offset 2 has everything
      below offset 2. We are still holding that request.

  - release: {name: second}
    note: deliver the next Fetch request
  - await-produce:
    note: the producer gets its response
  - expect: {topic: orders, high_watermark: 2}
  - explain: >
      The request for offset 2 arrived. The high watermark moved to 2, and only now does the producer
      hear that b was written.

      Committing takes two fetches per follower: one copies the record, and the next one confirms it.
