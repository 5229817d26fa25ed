version: 1
title: A service copies input from a data file after a crash
only: [real]
cluster: {brokers: 1, preset: fast}
services: [copier]
topics:
  in: {partitions: 1}
  out: {partitions: 1}
steps:
  - create-topic: {topic: dead}
  - stored-input: 0
  - trigger: {api: Produce, service: copier, steps: [kill-command], discard: true}
  - start-command
  - expect-output:
      restart: true
      stored: true
      topics: [out]
      dead_letters: [dead]
      unlisted_letters: 1
