version: 1
title: The follower's lagging high watermark
description: Why a follower has committed records without knowing that they are committed.
rules: [H01, K02]
only: [simulated]
terms:
  high watermark: The offset of the first record that a replica does not know to be committed.
  committed: Known by the leader to be on every in-sync replica.
  acks=all: A producer setting. The leader acknowledges a write only once it is committed.
  log end offset: The offset that a replica's next record will get.
  Fetch response: The leader's reply to a follower, with new records and the leader's high watermark.
  replica.fetch.wait.max.ms: How long the leader keeps a follower's request waiting for new records.
cluster:
  controllers: 1
  config: {replica.fetch.wait.max.ms: 500}
topics:
  orders: {replicas: [[1, 2, 3]]}
steps:
  - produce: {topic: orders, values: [a]}
    note: a producer writes a
  - wait: {topic: orders, node: 2, high_watermark: 1}
  - wait: {topic: orders, node: 3, high_watermark: 1}
  - explain: >
      Every replica keeps its own high watermark. Only the leader, broker 1, can work out what is
      committed, because only it sees every follower's progress. The followers learn it from the
      leader. Right now all three agree on 1.

  - predict:
      question: >
        The producer writes b at offset 1 with acks=all. We stop the clock at the moment when it gets
        the acknowledgement. What is the log end offset of follower 2?
      observe: log_end
      node: 2
      choices:
        - text: "1: it will copy b later"
          value: 1
          feedback: That could happen with acks=1. With acks=all the leader waits for the followers.
        - {text: "2: it already has b", value: 2, correct: true}
  - produce: {topic: orders, values: [b]}
    note: the producer writes b and gets its acknowledgement
  - reveal: >
      The acknowledgement means that b is committed, so both followers have it. The leader's high
      watermark is 2.

  - predict:
      question: >
        The clock is still stopped. Record b is on every replica, committed and acknowledged. What is
        the high watermark of follower 2?
      observe: high_watermark
      node: 2
      choices:
        - {text: "1", value: 1, correct: true}
        - text: 2, like the leader's
          value: 2
          feedback: The follower has not received the new value yet. It cannot see what broker 3 has.
  - reveal: >
      A follower learns the high watermark from each Fetch response. The response that delivered b
      said 1, because b was not committed yet. The follower's next request let the leader commit b,
      and that request has had no response so far.

  - predict:
      question: >
        The producer immediately writes c at offset 2. When it is acknowledged, the leader's high
        watermark is 3. What is that of follower 2?
      observe: high_watermark
      node: 2
      choices:
        - text: Still 1
          value: 1
          feedback: The response that carries c also carries the leader's high watermark.
        - {text: "2", value: 2, correct: true}
        - text: 3, it has caught up
          value: 3
          feedback: When the leader sent c, it could not yet know that c would be committed.
  - produce: {topic: orders, values: [c]}
    note: the producer writes c and gets its acknowledgement
  - reveal: >
      The response with c brought the news that b is committed. Under steady writes, a follower's
      high watermark stays one round trip behind the leader's, even on a perfect network.

  - predict:
      question: >
        Kafka lets a consumer read from a follower, for example one in the same data center. Follower
        2 has a, b and c, and all are committed. What does it return?
      observe: records
      choices:
        - text: a, b and c
          value: a, b, c
          feedback: To the follower, c looks the same as a record that will never be committed.
        - {text: a and b, value: "a, b", correct: true}
  - consume: {topic: orders, node: 2}
    note: a consumer reads from broker 2
  - reveal: >
      A replica serves only what is below its own high watermark. Reading from a follower is safe,
      but the newest records appear there a little later.

  - predict:
      question: The producer stops writing. What is the high watermark of follower 2 a second later?
      observe: high_watermark
      node: 2
      choices:
        - text: 2, until the next write
          value: 2
          feedback: The leader also responds when it has no records to send, only later.
        - {text: "3", value: 3, correct: true}
  - sleep: 1000
    note: one second passes
  - reveal: >
      After replica.fetch.wait.max.ms, here 500, the leader sent an empty response with the new high
      watermark.

      So a follower's high watermark is a lower bound. Everything below it is committed, but records
      above it may be too. Lesson 8 shows what happened when Kafka ignored that.
