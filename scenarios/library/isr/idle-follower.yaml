version: 1
title: an unreachable follower stays in the ISR until it falls behind
description: |
  A follower is out of sync once it has lagged for longer than `replica.lag.time.max.ms`. A follower
  that has the whole log is not lagging, however long ago it last fetched.

  b3 is partitioned from the brokers only, so its controller session stays alive.
aliases: [H09]
rules: [H09, H03]
only: [simulated, real]
cluster:
  brokers: 3
topics:
  t:
    replicas: [[1, 2, 3]]
steps:
  - wait: {topic: t, leader: 1}
  - produce: {topic: t, acks: all, values: [m0]}
  - wait: {topic: t, node: 3, log_end: 1}
  - cut: {from: 3, plane: data}
  - sleep: 6000
  - expect: {topic: t, isr: [1, 2, 3]}
    note: b3 stays in the ISR while there are no new records
  - produce: {topic: t, acks: 1, values: [m1]}
  - wait: {topic: t, isr: [1, 2]}
  - heal
  - wait: {topic: t, isr: [1, 2, 3]}
  - expect: {topic: t, node: 3, values: [m0, m1], log_end: 2, timeout_ms: 0}
    note: b3 has every record when it rejoins
