version: 1
title: a broker stays fenced until its metadata includes its own registration
description: |
  A restarted broker stays fenced until it has replayed the metadata log up to its own registration.
  Before that, it cannot know which partitions it leads. Origin: KIP-631.

  The scenario holds the broker's metadata updates. It is simulator-only because a real broker in
  this state serves no requests, so inspecting its replica would block.
aliases: [C02]
rules: [C02, C01]
only: [simulated]
cluster:
  brokers: 3
topics:
  t:
    replicas: [[1, 2, 3]]
steps:
  - wait: {topic: t, leader: 1}
  - produce: {topic: t, acks: all, values: [m0]}
  - kill: 3
  - wait: {topic: t, isr: [1, 2]}
  - mark
  - hold: {name: metadata, message: metadata-stream, to: 3}
  - start: 3
  - sleep: 2000
  - expect-events: {kinds: [BrokerUnfenced], events: []}
    note: b3 is running but fenced
  - expect: {metadata_brokers: [1, 2]}
    note: Metadata responses omit b3
  - expect: {topic: t, isr: [1, 2]}
    note: b3 is not in the ISR
  - release: {name: metadata}
  - wait: {topic: t, isr: [1, 2, 3]}
  - wait: {metadata_brokers: [1, 2, 3]}
  - expect-events: {kinds: [BrokerUnfenced], events: [unfence b3]}
    note: b3 is unfenced once its metadata has caught up
