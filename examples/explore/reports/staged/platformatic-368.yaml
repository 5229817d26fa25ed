# highwater scenario run FILE --real --strict -- examples/explore/reports/run platformatic-368
version: 1
title: A join during the first offset lookup stops @platformatic/kafka from ever fetching
cluster: {preset: fast}
topics:
  orders: {replicas: [[2, 3, 1]]}
  invoices: {replicas: [[1, 2, 3]]}
steps:
  - produce: {topic: orders, key: eva, values: [a, b]}
  # Heartbeats would wait behind the lookup if the leader were the coordinator too.
  - move-coordinator: {group: billing, to: 3}
  - client-fault: {name: lookup, api: ListOffsets, action: delay, delay_ms: 6000, count: 1}
  - start-command
  - wait: {fault: lookup, hits: 1, timeout_ms: 180000}
  - expire-member: {group: billing}
  - sleep: 7s
  - expect-output: {restart: true, records: {invoices: [{key: eva, ids: [a, b]}]}}
