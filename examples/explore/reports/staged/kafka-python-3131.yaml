# highwater scenario run FILE --real --strict -- examples/explore/reports/run kafka-python-3131
version: 1
title: kafka-python never fetches the partitions that it keeps in a rebalance
cluster: {preset: fast}
topics:
  orders: {replicas: [[1, 2, 3]]}
  invoices: {replicas: [[2, 3, 1]]}
steps:
  - produce: {topic: orders, key: eva, values: [a, b]}
  - start-command
  - wait: {topic: orders, group: billing, committed: 2}
  - client-fault: {name: rebalance, api: Heartbeat, action: error, error: REBALANCE_IN_PROGRESS, count: 1}
  - wait: {fault: rebalance, hits: 1}
  - sleep: 2s
  - produce: {topic: orders, key: eva, values: [c, d]}
  - expect-output: {restart: true, records: {invoices: [{key: eva, ids: [a, b, c, d]}]}}
