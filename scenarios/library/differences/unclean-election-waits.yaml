version: 1
title: unclean elections are enabled for a partition that has no leader
description: |
  Kafka acts on the new setting at its next check, every unclean.leader.election.interval.ms (5
  minutes), or when a broker is unfenced. Highwater elects a leader at once.
rules: [C05]
variants:
  - {name: highwater, rules: highwater}
  - {name: kafka, rules: kafka}
cluster:
  brokers: 3
  controllers: 1
topics:
  t:
    replicas: [[1, 2]]
    config: {min.insync.replicas: 1}
steps:
  - stop: 2
  - stop: 1
  - start: 2
  - wait: {topic: t, leader: none, live: [2, 3]}
  - set-config: {topic: t, config: {unclean.leader.election.enable: true}}
  - wait: {topic: t, leader: 2}
    variants: [highwater]
  - sleep: 5000
    variants: [kafka]
  - expect: {topic: t, leader: none}
    variants: [kafka]
