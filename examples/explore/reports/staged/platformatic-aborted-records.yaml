# highwater scenario run FILE --real --strict -- examples/explore/reports/run platformatic-aborted-records
version: 1
title: "@platformatic/kafka filters only a producer's last aborted transaction in a fetch"
cluster: {preset: fast}
topics:
  orders: {replicas: [[1, 2, 3]]}
  invoices: {replicas: [[2, 3, 1]]}
steps:
  # The transaction commits at its third attempt, and the consumer also delivers the first.
  - produce: {topic: orders, key: eva, values: [a, b], transaction: shop}
  - abort: {transaction: shop}
  - produce: {topic: orders, key: eva, values: [a, b], transaction: shop}
  - abort: {transaction: shop}
  - produce: {topic: orders, key: eva, values: [a, b], transaction: shop}
  - commit: {transaction: shop}
  - start-command
  - expect-output:
      guarantee: exactly-once
      restart: true
      records: {invoices: [{key: eva, ids: [a, b]}]}
