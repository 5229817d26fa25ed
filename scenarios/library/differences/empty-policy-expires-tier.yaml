version: 1
title: a tiered topic with an empty cleanup policy gets a short retention time
description: |
  An empty cleanup.policy means unlimited retention. Kafka still applies retention.ms to the remote
  tier, and deletes the only copy of the records. Highwater keeps them.
rules: [R06]
variants:
  - {name: highwater, rules: highwater}
  - {name: kafka, rules: kafka}
cluster:
  brokers: 1
  config:
    remote.log.storage.system.enable: true
    remote.log.manager.task.interval.ms: 100
    remote.fetch.max.wait.ms: 10000
    log.initial.task.delay.ms: 0
    log.retention.check.interval.ms: 100
topics:
  t:
    replicas: [[1]]
    config: {remote.storage.enable: true, cleanup.policy: "", min.insync.replicas: 1}
steps:
  - produce: {topic: t, acks: all, values: [a, b]}
  - set-config: {topic: t, config: {local.retention.ms: 1}}
  - wait: {topic: t, log_start: 0, local_log_start: 2}
    note: a and b are only in the tier
  - consume: {topic: t, offset: 0, values: [a, b]}
  - set-config: {topic: t, config: {retention.ms: 1000}}
  - sleep: 3s
    note: the records become older than retention.ms
  - consume: {topic: t, offset: 0, log_start: 0, values: [a, b]}
    variants: [highwater]
    note: the tier still has them
  - wait: {topic: t, log_start: 2}
    variants: [kafka]
  - consume: {topic: t, offset: 0, error: OFFSET_OUT_OF_RANGE}
    variants: [kafka]
    note: retention has deleted two committed records
