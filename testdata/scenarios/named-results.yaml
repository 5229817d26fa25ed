version: 1
title: Later steps use the results of earlier ones
cluster:
  config: {log.cleaner.backoff.ms: 100}
topics:
  orders: {replicas: [[1, 2, 3]]}
  prices:
    replicas: [[3]]
    config: {cleanup.policy: compact, segment.ms: 100, min.cleanable.dirty.ratio: 0}
only: [simulated, real]
steps:
  - campaign: 3
    as: elected
  - produce: {topic: orders, values: [a, b], producer: p}
    as: first
  - wait: {topic: orders, leader: any}
    as: before
  - kill: leader:orders
    as: killed
  - wait: {topic: orders, not_leader: $killed, leader_epoch: $before.leader_epoch+1}
  - wait: {topic: orders, high_watermark: 2}
  - start: $killed
  - consume: {topic: orders, offset: $first.offset+2, pending: true, values: [c]}
  - produce: {topic: orders, values: [c], producer: p}
  - await-consume
  - wait: {topic: orders, node: $killed, values: [a, b, c]}
  - expect: {controller: $elected, controller_epoch: $elected.controller_epoch}
  - produce: {topic: prices, key: tea, values: [3, 4]}
  - compact: {topic: prices, offset: 0}
  - consume: {topic: prices, key: tea, values: [4]}
