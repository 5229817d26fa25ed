version: 1
title: pre-vote keeps a reconnecting controller from forcing an election
description: |
  An isolated controller must win a pre-vote before it bumps its epoch. The others refuse while they
  have a leader, so it causes no election when it reconnects. quorum/voter-changes covers the same
  for a removed voter. Origin: KIP-996.
aliases: [Q04]
rules: [Q04, Q01]
only: [simulated, real]
cluster:
  brokers: 3
topics:
  t:
    replicas: [[1, 2, 3]]
steps:
  - wait: {topic: t, leader: 1}
  - campaign: 1
    as: old
  - cut: {from: 2, plane: control}
  - sleep: 6000
  - expect: {controller: 1, controller_epoch: $old.controller_epoch}
    note: leader and epoch are unchanged during the network partition
  - expect: {node: 1, controller: 1, controller_epoch: $old.controller_epoch}
    note: the active controller reports the same
  - heal
  - wait: {topic: t, isr: [1, 2, 3]}
  - sleep: 2000
  - expect: {controller: 1, controller_epoch: $old.controller_epoch}
    note: leader and epoch are unchanged after the network heals
  - expect: {node: 1, controller: 1, controller_epoch: $old.controller_epoch}
    note: the active controller reports the same
