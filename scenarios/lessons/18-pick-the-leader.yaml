version: 1
title: Rig an election
description: Make the controller skip the broker that is next in line.
only: [simulated]
cluster:
  brokers: 4
  controllers: 1
  config: {broker.session.timeout.ms: 6000, replica.lag.time.max.ms: 6000}
topics:
  orders: {replicas: [[1, 2, 3, 4]]}
steps:
  - produce: {topic: orders, values: [a]}
    note: a producer writes a
  - sleep: 400
  - hide: [consumer, log-start, last-stable-offset, elr, min-isr]
  - challenge:
      goal: >
        Make broker 3 the very next leader, in epoch 1, and end with all four brokers in the ISR. If
        another broker is elected first, start again.
      hint: >
        The controller elects the first broker in the replica list that is alive and in the ISR. Who is
        ahead of broker 3? See the lessons on the ISR and on leader failover.
      controls: [kill, start]
      condition: {topic: orders, leader: 3, leader_epoch: 1, isr: [1, 2, 3, 4]}
      success: >
        Broker 2 was out of the ISR when the leader failed, so broker 3 was first in line. The
        controller never compared logs: the ISR and the order of the replica list decide an election.
      solution:
        - kill: 2
        - wait: {topic: orders, isr: [1, 3, 4]}
        - kill: 1
        - wait: {topic: orders, leader: 3}
        - start: 1
        - start: 2
        - wait: {topic: orders, isr: [1, 2, 3, 4]}
