version: 1
title: A copier survives a crash, a zombie and a broker's new address
only: [real]
cluster: {preset: fast}
topics:
  orders: {partitions: 1}
  invoices: {partitions: 1}
steps:
  - produce: {topic: orders, key: k, values: [a, b, c, d]}
  - change-address: 3
  - trigger:
      api: Produce
      topic: invoices
      when: before
      steps: [sleep: 400ms, kill-command]
      discard: true
  - trigger:
      api: EndTxn
      when: after
      steps:
        - freeze-command
        - expire-member: {group: billing}
        - start-command: {name: second}
        - sleep: 2s
        - thaw-command
  - trigger:
      api: LeaveGroup
      skip: 5
      steps:
        - kill-command: {name: second}
  - start-command
  - expect-output:
      guarantee: exactly-once
      id: value
      restart: true
      timeout_ms: 35s
      records:
        invoices: [{key: k, ids: [a, b, c, d]}]
