version: 1
title: an ISR change that was decided under the old min.insync.replicas is rejected
description: |
  The leader has not learned that the minimum is now 3, and proposes to remove b3. If the controller
  accepted that, b3 would be an eligible leader replica while the leader commits without it. The
  change of the minimum bumps the partition epoch, so the proposal is rejected. Origin: KIP-966.
aliases: [H13-min-isr]
rules: [H13, H06, C06]
only: [simulated, real]
cluster:
  brokers: 3
  controllers: 1
topics:
  t:
    replicas: [[1, 2, 3]]
    config: {min.insync.replicas: 2}
steps:
  - wait: {topic: t, leader: 1}
  - produce: {topic: t, acks: all, values: [a]}
  - hold: {name: metadata, message: metadata-stream, to: 1}
  - set-config: {topic: t, config: {min.insync.replicas: 3}}
  - cut: {name: partition, from: 3, plane: data}
  - produce: {topic: t, acks: all, values: [b], timeout_ms: 8000, error: REQUEST_TIMED_OUT}
    note: b is not committed without b3
  - expect: {topic: t, isr: [1, 2, 3]}
  - release: {name: metadata}
  - wait: {topic: t, isr: [1, 2], elr: [3]}
  - expect: {topic: t, node: 1, high_watermark: 1}
    note: b3 is eligible, and has every committed record
  - stop: 2
  - stop: 1
  - wait: {topic: t, leader: 3}
  - release: {name: partition}
  - start: 1
  - start: 2
  - wait: {topic: t, isr: [1, 2, 3]}
  - consume: {topic: t, values: [a]}
