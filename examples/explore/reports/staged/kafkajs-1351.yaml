# highwater scenario run FILE --real --strict -- examples/explore/reports/run kafkajs-1351
version: 1
title: KafkaJS gives up when a fetch gets REPLICA_NOT_AVAILABLE
cluster: {preset: fast}
topics:
  orders: {replicas: [[1, 2, 3], [2, 3, 1], [3, 1, 2]]}
  invoices: {replicas: [[1, 2, 3]]}
steps:
  - produce: {topic: orders, key: eva, values: [a, b]}
  # One error crashes the consumer, but only after the other brokers' fetches have waited for up to
  # 5 s. `gave-up` needs an earlier exit, so the fetches of all three fail.
  - client-fault: {api: Fetch, action: error, error: REPLICA_NOT_AVAILABLE, count: 3}
  - start-command
  - expect-output: {restart: true, records: {invoices: [{key: eva, ids: [a, b]}]}}
