# highwater scenario run FILE --real --strict -- examples/explore/reports/run aiokafka-1151
version: 1
title: aiokafka's producer fails when the broker with both of its coordinators crashes
cluster: {preset: fast}
topics:
  orders: {replicas: [[1, 2, 3]]}
  invoices: {replicas: [[2, 3, 1]]}
steps:
  - move-coordinator: {group: billing, to: 3}
  - move-coordinator: {transaction: billing, to: 3}
  - produce: {topic: orders, key: eva, values: [a, b]}
  - start-command
  - wait: {topic: orders, group: billing, committed: 2}
  - kill: 3
  - wait: {topic: invoices, isr: [1, 2]}
  - sleep: 3s
  - produce: {topic: orders, key: eva, values: [c, d]}
  - wait: {topic: orders, group: billing, committed: 4, timeout_ms: 30000}
  - expect-output: {guarantee: exactly-once, records: {invoices: [{key: eva, ids: [a, b, c, d]}]}}
