version: 1
title: A service is replaced, and then gets more input
only: [real]
cluster: {brokers: 1, preset: fast}
topics:
  in: {partitions: 1}
  out: {partitions: 1}
steps:
  - produce: {topic: in, values: [a]}
  - trigger:
      api: Produce
      topic: out
      when: after
      steps:
        - terminate-command: {replace: true}
  - start-command
  - await-command
  - await-output: 1
  - produce: {topic: in, values: [b]}
  - expect-output: {restart: true, records: {out: [{ids: [a, b]}]}}
