# Faults of the remote tier, and conditions on the local log start offset.
version: 1
title: a slow and then unavailable tier
cluster:
  config:
    remote.log.storage.system.enable: true
    remote.log.manager.task.interval.ms: 100
topics:
  orders:
    replicas: [[1, 2, 3]]
    config: {remote.storage.enable: true, local.retention.ms: 1}
steps:
  - produce: {topic: orders, values: [a, b, c]}
  - wait: {topic: orders, min_local_log_start: 3}
  - wait: {topic: orders, node: 2, local_log_start: 3}
  - slow-tier: {latency_ms: 200}
  - consume: {topic: orders, values: [a, b, c]}
  - fail-tier
  - produce: {topic: orders, values: [d, e]}
  - consume: {topic: orders, error: UNKNOWN_SERVER_ERROR}
  - repair-tier: {node: 3}
  - repair-tier
  - expect: {topic: orders, lost: []}
