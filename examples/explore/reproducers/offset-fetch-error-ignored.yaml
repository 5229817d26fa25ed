# highwater scenario run FILE --real -- examples/explore/run aiokafka_copier.py
version: 1
title: aiokafka takes a failed OffsetFetch for a group without offsets
cluster: {preset: fast}
topics:
  orders: {replicas: [[1, 2, 3]]}
  invoices: {replicas: [[2, 3, 1]]}
steps:
  - produce: {topic: orders, key: eva, values: [a, b]}
  - start-command
  - wait: {topic: orders, group: billing, committed: 2, timeout_ms: 60000}
  - kill-command
  - trigger: {api: OffsetFetch, steps: [{move-coordinator: {group: billing}}]}
  - produce: {topic: orders, key: eva, values: [c]}
  - expect-output:
      guarantee: exactly-once
      restart: true
      records: {invoices: [{key: eva, ids: [a, b, c]}]}
