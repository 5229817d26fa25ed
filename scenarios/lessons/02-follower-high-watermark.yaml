version: 1
title: A follower's high watermark
description: Why a follower has committed records without knowing that they are committed.
rules: [H01, K02]
only: [simulated]
terms:
  replica.fetch.wait.max.ms: How long a follower's request may wait for records.
cluster:
  controllers: 1
  config: {replica.fetch.wait.max.ms: 500}
topics:
  orders: {replicas: [[1, 2, 3]]}
steps:
  - hide: all
  - show: [producer, 1, 2, 3, messages, offsets, roles, high-watermark, acknowledgements, legend]
  - produce: {topic: orders, values: [a]}
    note: a producer writes a
  - wait: {topic: orders, node: 2, high_watermark: 1}
  - wait: {topic: orders, node: 3, high_watermark: 1}
  - spotlight: high-watermark
  - explain: |
      Look closely: every replica has its own high watermark, the first offset that it does not know to be committed.
      Record a was written a while ago, and all three say 1.

  - spotlight: log-end
  - explain: >
      Each replica also has a log end offset, which its next record will get. The log end shows what a
      replica has. The high watermark shows what it knows.

  - hide: high-watermark
  - predict:
      question: >
        The producer writes b with acks=all. We stop the clock as the acknowledgement arrives. What is
        broker 2's log end offset?
      observe: log_end
      node: 2
      choices:
        - text: Offset 1
          value: 1
          feedback: With acks=all, the leader waits for its followers first.
        - {text: Offset 2, value: 2, correct: true}
  - produce: {topic: orders, values: [b]}
    note: the producer writes b and gets its acknowledgement
  - spotlight: [2, log-end]
  - reveal: The acknowledgement means that b is committed, so both followers have it.

  - predict:
      question: >
        The clock is still stopped, and we have covered the high watermarks. Record b, at offset 1, is
        committed. What is broker 2's high watermark?
      observe: high_watermark
      node: 2
      choices:
        - text: Offset 0
          value: 0
          feedback: It already knew that a is committed.
        - {text: Offset 1, value: 1, correct: true}
        - text: Offset 2
          value: 2
          feedback: That is the leader's. Broker 2 cannot see what broker 3 has.
  - spotlight: high-watermark
  - reveal: >
      Only the leader sees every follower's progress, so only it can commit. Broker 2 has b, and b is
      committed, but broker 2 does not know that.

  - hide: 3
  - panel: sequence
  - explain: >
      Each Fetch response carries the leader's high watermark. The one that delivered b said 1.
      Broker 2's next request helped to commit b, and that request has had no response yet.
  - panel: none
  - show: 3

  - predict:
      question: >
        The producer writes c at once. As it is acknowledged, the leader's high watermark is 3. What
        is broker 2's?
      observe: high_watermark
      node: 2
      choices:
        - text: Offset 1
          value: 1
          feedback: The response that carries c also carries a high watermark.
        - {text: Offset 2, value: 2, correct: true}
        - text: Offset 3
          value: 3
          feedback: When the leader sent c, c was not committed yet.
  - produce: {topic: orders, values: [c]}
    note: the producer writes c and gets its acknowledgement
  - spotlight: high-watermark
  - reveal: >
      The response with c brought the news about b. Under steady writes, a follower's high watermark
      stays one round trip behind, even on a perfect network.

  - hide: [producer, high-watermark]
  - predict:
      question: >
        A consumer may read from a nearby follower. Broker 2 has a, b and c, and all are committed.
        Which does it return?
      observe: records
      choices:
        - {text: The first two, value: "a, b", correct: true}
        - text: All three records
          value: a, b, c
          feedback: To broker 2, c looks like a record that may never be committed.
        - text: No records
          value: none
          feedback: Followers do serve consumers, since Kafka 2.4.
  - spotlight: [consumer, 2, high-watermark]
  - consume: {topic: orders, node: 2}
    note: a consumer reads from broker 2
  - reveal: >
      A replica serves only what is below its own high watermark. Reading from a follower is safe,
      but new records appear there a little later.

  - hide: consumer
  - predict:
      question: The producer stops writing. What is broker 2's high watermark after a short while?
      observe: high_watermark
      node: 2
      choices:
        - text: Offset 2
          value: 2
          feedback: The news does not need a record to travel with.
        - {text: Offset 3, value: 3, correct: true}
  - sleep: 600
    note: 600 milliseconds pass
  - spotlight: high-watermark
  - reveal: >
      After replica.fetch.wait.max.ms, here half a second, the leader responded without records, but
      with the new high watermark.

  - explain: |
      So a follower's high watermark is a lower bound. Everything below it is committed, and records above it may be too.
      The lesson on KIP-101 shows what happened when Kafka ignored that.
