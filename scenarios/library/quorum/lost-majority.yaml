version: 1
title: the active controller resigns when it loses its majority
description: |
  An active controller that loses contact with the majority must resign on its own, because it
  cannot learn that the others have elected a successor. Origin: KAFKA-15489.
aliases: [Q03]
rules: [Q03, Q01, C01]
only: [simulated, real]
cluster:
  brokers: 3
topics:
  t:
    replicas: [[1, 2, 3]]
steps:
  - wait: {topic: t, leader: 1}
  - produce: {topic: t, acks: all, values: [m0]}
  - campaign: 1
  - wait: {controller: 1}
    as: old
  - cut: {from: $old, plane: control}
  - wait: {min_controller_epoch: $old.controller_epoch+1}
    note: another controller is active in a later epoch
    as: new
  - expect: {node: $old, controller: none, timeout_ms: 5000}
    note: the isolated controller no longer reports itself as active
  - create-topic: {topic: made, replicas: [[$new]], node: $new}
    note: the majority still commits metadata changes
  - sleep: 5000
  - wait: {topic: t, leader: 2, isr: [2, 3]}
    note: the successor has fenced the isolated node's broker
  - heal
  - wait: {topic: t, isr: [1, 2, 3]}
  - wait: {node: $old, controller: any}
  - expect: {controller: $new, controller_epoch: $new.controller_epoch}
    note: the previous controller rejoins without causing an election
  - consume: {topic: t, high_watermark: 1, values: [m0]}
    note: no records are lost
