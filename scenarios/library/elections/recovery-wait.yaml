version: 1
title: a last leader that has lost power waits for the other replicas, and a killed one does not
description: |
  Both followers stop, and the leader loses power. It returns with an empty log, and the controller
  waits for the followers however long that takes (C09). In the second outage the leader is only
  killed. Its operating system has kept every write, so it leads again by itself.
rules: [C09]
only: [simulated, real]
cluster:
  brokers: 3
  controllers: 1
  preset: fast
topics:
  t:
    replicas: [[1, 2, 3]]
steps:
  - produce: {topic: t, acks: all, values: [a]}
  - stop: 2
  - stop: 3
  - wait: {topic: t, isr: [1]}
  - power-loss: 1
  - wait: {topic: t, leader: none}
  - start: 1
  - wait: {live: [1]}
  - sleep: 4s
  - expect: {topic: t, leader: none}
    note: the session timeout has passed, and b1 is not elected
  - start: 2
  - start: 3
  - wait: {topic: t, isr: [1, 2, 3]}
  - consume: {topic: t, values: [a]}
    note: the followers' record survives
  - kill: 2
  - kill: 3
  - wait: {topic: t, leader: 1, isr: [1]}
  - produce: {topic: t, acks: all, values: [b]}
  - kill: 1
  - wait: {topic: t, leader: none}
  - start: 1
  - wait: {topic: t, leader: 1}
    note: b1 has lost no write, so it does not wait for the others
  - consume: {topic: t, values: [a, b]}
