version: 1
title: a broker that has shut down cannot join the ISR
description: |
  A follower shuts down while the leader's proposal to add it to the ISR is in flight. The
  controller rejects the proposal, and the leader's high watermark stops waiting for that follower.
  Origin: KIP-841.

  Simulator only: the scenario holds the proposal and asserts on trace events.
aliases: [H10]
rules: [H10, H03, H13, C03]
only: [simulated]
cluster:
  brokers: 3
topics:
  t:
    replicas: [[1, 2, 3]]
    config: {min.insync.replicas: 1}
steps:
  - wait: {topic: t, leader: 1}
  - produce: {topic: t, acks: all, values: [a0, a1]}
  - cut: {name: partition, from: 3, plane: data}
  - produce: {topic: t, acks: 1, values: [b]}
  - wait: {topic: t, isr: [1, 2]}
  - hold: {name: proposal, message: AlterPartition, from: 1}
  - release: {name: partition}
  - wait: {fault: proposal, hits: 1}
  - stop: 3
  - produce: {topic: t, acks: 1, values: [c]}
  - wait: {topic: t, node: 2, log_end: 4}
  - sleep: 50
    note: let b2 report its new log end offset to b1
  - expect: {topic: t, node: 1, high_watermark: 3}
    note: c is not committed while b3 is proposed for the ISR
  - hold: {name: metadata, message: metadata-stream, to: 1}
    note: the new partition epoch would also end the proposal, so let the response arrive first
  - mark
  - release: {name: proposal}
  - wait: {topic: t, node: 1, high_watermark: 4}
  - expect-events: {node: 1, kinds: [IsrRejected], events: [ISR error INELIGIBLE_REPLICA]}
    note: the controller rejects the proposal, so b1 stops waiting for b3
  - release: {name: metadata}
  - expect: {topic: t, isr: [1, 2]}
    note: the ISR is unchanged
