# highwater scenario run FILE --real --strict -- examples/explore/reports/run kafka-python-3107
version: 1
title: kafka-python validates its position forever after an election
cluster: {preset: fast}
topics:
  orders: {replicas: [[1, 2, 3]]}
  invoices: {replicas: [[2, 3, 1]]}
steps:
  - produce: {topic: orders, key: eva, values: [a, b]}
  - start-command
  - wait: {topic: orders, group: billing, committed: 2}
  - move-leader: {topic: orders}
  # A fetch can slip in between two validations, so not every run fails.
  - sleep: 8s
  - produce: {topic: orders, key: eva, values: [c, d]}
  - expect-output: {restart: true, records: {invoices: [{key: eva, ids: [a, b, c, d]}]}}
