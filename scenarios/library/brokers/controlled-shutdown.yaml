version: 1
title: controlled shutdown moves leadership before the broker exits
description: |
  In a controlled shutdown, the broker leaves every ISR and its partitions get new leaders before it
  exits. No acknowledged record is lost, producers do not wait for a session timeout, and the broker
  cannot rejoin an ISR while it shuts down. Origin: KIP-841.
aliases: [C03]
rules: [C03, H10, C04]
cluster:
  brokers: 3
topics:
  t:
    replicas: [[3, 2, 1]]
    config: {min.insync.replicas: 2}
steps:
  - wait: {topic: t, leader: 3}
  - produce: {topic: t, acks: all, values: [a0, a1, a2]}
  - mark
  - stop: 3
  - wait: {topic: t, leader: 2}
  - wait: {topic: t, isr: [1, 2]}
  - produce: {topic: t, acks: all, values: [b], offset: 3}
    note: the new leader continues at the next offset
  - expect-events: {kinds: [LeaderElected, IsrChanged], events: ["leader b2 e1 ISR {2,1}"]}
    note: b3 did not rejoin the ISR during its shutdown
    only: [simulated]
  - start: 3
  - wait: {topic: t, isr: [1, 2, 3]}
  - expect: {topic: t, node: 3, values: [a0, a1, a2, b], log_end: 4, timeout_ms: 0}
    note: b3 catches up
