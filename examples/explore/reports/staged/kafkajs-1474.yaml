# highwater scenario run FILE --real --strict -- examples/explore/reports/run kafkajs-1474
version: 1
title: KafkaJS gives up when a commit gets ILLEGAL_GENERATION
cluster: {preset: fast}
topics:
  orders: {replicas: [[1, 2, 3]]}
  invoices: {replicas: [[1, 2, 3]]}
steps:
  - produce: {topic: orders, key: eva, values: [a, b]}
  - client-fault: {name: commit, api: OffsetCommit, action: error, error: ILLEGAL_GENERATION, count: 1}
  - start-command
  - wait: {fault: commit, hits: 1}
  # `gave-up` covers only retriable errors, and `expect-output` would restart the program. This
  # step fails if it has exited instead of rejoining.
  - wait: {topic: orders, group: billing, committed: 2, timeout_ms: 25000}
  - expect-output: {restart: true, records: {invoices: [{key: eva, ids: [a, b]}]}}
