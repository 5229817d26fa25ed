version: 1
title: The ISR shrinks and expands
description: How a leader stops waiting for a slow follower, and how that follower returns.
rules: [H03, H04, H05, H09]
only: [simulated]
terms:
  ISR: The in-sync replicas. The leader, and the followers that it waits for before it commits.
  controller: The node that records each partition's leader and ISR, and elects leaders.
  acks=all: A producer setting. The leader acknowledges a write only once the whole ISR has it.
  high watermark: The offset of the first record that is not yet on the whole ISR.
  replica.lag.time.max.ms: How long a follower may be behind and stay in the ISR. Kafka's default is 30 seconds.
  AlterPartition: The request by which a leader asks the controller to change the ISR.
cluster:
  controllers: 1
  config: {replica.lag.time.max.ms: 4000}
topics:
  orders: {replicas: [[1, 2, 3]]}
steps:
  - produce: {topic: orders, values: [a]}
    note: a producer writes a
  - wait: {topic: orders, node: 3, high_watermark: 1}
  - explain: >
      If the leader always waited for every replica, one broken follower would stop the partition.
      So it waits only for the ISR, a set that can change. The controller stores it. Now it has all
      three brokers.

  - cut: {name: link, from: 3, to: 1, plane: data, both_ways: true}
    note: cut the link between brokers 3 and 1
  - predict:
      question: >
        Broker 3 is running, but can no longer reach the leader. The producer writes b at offset 1
        with acks=all, and broker 2 copies it. What is the high watermark a second later?
      observe: high_watermark
      choices:
        - {text: "1: the leader waits for broker 3", value: 1, correct: true}
        - text: "2: the leader ignores broker 3"
          value: 2
          feedback: Broker 3 is still in the ISR, so the controller could still make it the leader.
  - produce: {topic: orders, values: [b], pending: true, timeout_ms: 30000}
    note: the producer writes b
  - sleep: 1000
    note: one second passes
  - reveal: >
      The slowest member of the ISR sets the high watermark, so the producer waits too. But a clock is
      running: a follower may be behind for replica.lag.time.max.ms, which is 4 seconds here.

  - predict:
      question: >
        The link stays cut. The producer is willing to wait 30 seconds. What response does it get?
      observe: error
      choices:
        - text: A timeout
          value: REQUEST_TIMED_OUT
          feedback: That would happen only if the producer's timeout were shorter than the lag limit.
        - text: "An error: not enough replicas"
          value: NOT_ENOUGH_REPLICAS_AFTER_APPEND
          feedback: This topic sets no minimum size for the ISR. The next lesson does.
        - {text: Success, value: none, correct: true}
  - await-produce:
    note: the producer gets its response
  - expect: {topic: orders, isr: [1, 2]}
  - reveal: >
      The leader sent AlterPartition to remove broker 3. Once the controller had agreed, the remaining
      members both had b, so it was committed. The order matters: the controller must know that broker
      3 is out before any record is committed without it.

  - produce: {topic: orders, values: [c, d]}
    note: the producer writes c and d, without delay
  - hold: {name: records, message: "response:Fetch", to: 3}
    note: hold the responses to broker 3
  - predict:
      question: >
        We repair the link, but hold back the leader's responses. Broker 3's requests arrive again,
        so the leader can see that it is alive. What is the ISR now?
      observe: isr
      choices:
        - {text: Brokers 1 and 2, value: "1, 2", correct: true}
        - text: All three
          value: 1, 2, 3
          feedback: Any member can become the leader, and broker 3 still lacks b, c and d.
  - release: {name: link}
    note: repair the link
  - wait: {fault: records, hits: 1}
  - sleep: 300
  - reveal: >
      Being alive is not enough. To join the ISR, a follower must have every committed record: its
      fetch offset must reach the high watermark.
  - release: {name: records}
    note: deliver the responses
  - wait: {topic: orders, isr: [1, 2, 3]}
  - wait: {topic: orders, node: 3, high_watermark: 4}
  - explain: >
      Broker 3 caught up, and the leader asked the controller to add it again. Nobody had to
      intervene.

  - predict:
      question: >
        We cut the link again, for 10 seconds. That is far longer than the 4 second limit. This time
        nobody writes. What is the ISR at the end?
      observe: isr
      choices:
        - text: Brokers 1 and 2
          value: 1, 2
          feedback: The limit is on the time spent behind the leader, not on the time since a fetch.
        - {text: All three, value: "1, 2, 3", correct: true}
  - cut: {from: 3, to: 1, plane: data, both_ways: true}
    note: cut the link again
  - sleep: 10000
    note: ten seconds pass
  - reveal: >
      Broker 3 has the whole log, so it is not behind and would be a safe leader. The ISR describes
      data, not health. On an idle partition a broken link stays hidden until the next write.
