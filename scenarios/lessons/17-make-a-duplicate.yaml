version: 1
title: Store an order twice
description: Create a duplicate by repeating only a write that has failed.
only: [simulated]
cluster:
  controllers: 1
  config: {broker.session.timeout.ms: 60000, replica.lag.time.max.ms: 60000}
topics:
  orders:
    replicas: [[1, 2, 3]]
    config: {min.insync.replicas: 2}
steps:
  - produce: {topic: orders, values: [a]}
    note: a producer writes a
  - sleep: 400
  - hide: [consumer, log-start, last-stable-offset, elr]
  - challenge:
      goal: >
        Get one value into the log twice, by repeating a write that has failed. The producer's writes
        time out after 10 seconds.
      hint: >
        A write that times out stays in the log. What does a write with acks=all wait for? Let one
        fail, repair the cause, and type the same value again. See the lessons on the ISR and on idempotence.
      controls: [produce, freeze, thaw]
      condition: {topic: orders, min_duplicated: 1}
      success: >
        The first write timed out while the leader waited for a frozen follower, but the leader had
        already appended it. A timeout means "unknown", not "failed". An idempotent producer's retry
        would have been recognized by its sequence number.
      solution:
        - freeze: 3
        - produce: {topic: orders, values: [pay], error: REQUEST_TIMED_OUT}
        - thaw: 3
        - produce: {topic: orders, values: [pay]}
        - wait: {topic: orders, min_duplicated: 1}
