# highwater scenario run FILE --real --strict -- examples/explore/reports/run kafka-python-3098
version: 1
title: kafka-python reconnects without a backoff if its first ApiVersions fails
cluster: {preset: fast}
topics:
  orders: {replicas: [[1, 2, 3]]}
  invoices: {replicas: [[2, 3, 1]]}
steps:
  - produce: {topic: orders, key: eva, values: [a, b]}
  - client-fault: {name: closed, api: ApiVersions, action: disconnect}
  - start-command
  - wait: {fault: closed, hits: 1}
  # On a busy machine, the loop needs several tries to reach 250 connections in 5 s.
  - sleep: 20s
  - heal
  - expect-output: {restart: true, records: {invoices: [{key: eva, ids: [a, b]}]}}
