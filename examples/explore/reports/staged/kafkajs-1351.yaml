# highwater scenario run FILE --real --strict -- examples/explore/reports/run kafkajs-1351
version: 1
title: KafkaJS gives up when a fetch gets REPLICA_NOT_AVAILABLE
cluster: {preset: fast}
topics:
  orders: {replicas: [[1, 2, 3], [2, 3, 1], [3, 1, 2]]}
  invoices: {replicas: [[1, 2, 3]]}
steps:
  - produce: {topic: orders, key: eva, values: [a, b]}
  - client-fault: {api: Fetch, action: error, error: REPLICA_NOT_AVAILABLE, count: 1}
  - start-command
  - expect-output: {restart: true, records: {invoices: [{key: eva, ids: [a, b]}]}}
