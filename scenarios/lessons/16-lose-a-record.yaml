version: 1
title: Lose an acknowledged record
description: Make the cluster break a promise, without crashing a broker or touching a disk.
only: [simulated]
cluster:
  controllers: 1
  config: {broker.session.timeout.ms: 6000, replica.lag.time.max.ms: 6000}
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
        Lose a record after its producer has got an acknowledgement, without crashing a broker.
      hint: >
        An isolated leader still hears from clients. Which acks setting lets it acknowledge a write
        alone? Pause the run if you need time. See the lessons on acks and on zombie leaders.
      controls: [produce, isolate, release, heal]
      condition: {topic: orders, min_lost: 1}
      success: >
        With acks=1, the isolated leader acknowledged a record that only it had. The controller then
        elected a broker without that record. With acks=all, the producer would have got an error
        instead of a false promise.
      solution:
        - isolate: 1
        - produce: {topic: orders, values: [b], acks: 1, node: 1}
        - wait: {topic: orders, min_lost: 1}
