# highwater scenario run FILE --real --strict -- examples/explore/reports/run platformatic-376
version: 1
title: After a heartbeat has failed, @platformatic/kafka sends no other
cluster: {preset: fast}
topics:
  orders: {replicas: [[1, 2, 3], [2, 3, 1], [3, 1, 2]]}
  invoices: {replicas: [[1, 2, 3]]}
steps:
  - produce: {topic: orders, key: eva, values: [a, b]}
  # The client tries a heartbeat four times.
  - client-fault: {name: heartbeats, api: Heartbeat, action: error, error: COORDINATOR_NOT_AVAILABLE, skip: 2, count: 4}
  - start-command
  - wait: {fault: heartbeats, hits: 4, timeout_ms: 180000}
  # The next heartbeat is then overdue, so the last step waits for it.
  - sleep: 8s
  - expect-output: {restart: true, records: {invoices: [{key: eva, ids: [a, b]}]}}
