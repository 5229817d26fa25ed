# highwater scenario run FILE --real --strict -- examples/explore/reports/run librdkafka-5585
version: 1
title: librdkafka fences its own static member by committing a lost assignment
cluster: {preset: fast}
topics:
  orders: {replicas: [[1, 2, 3]]}
  invoices: {replicas: [[2, 3, 1]]}
steps:
  - move-coordinator: {group: billing, to: 3}
  - produce: {topic: orders, key: eva, values: [a, b]}
  - start-command
  - wait: {topic: orders, group: billing, committed: 2}
  # The consumer loses its coordinator 2 s after a heartbeat, and its session times out 43 s later.
  - client-fault: {node: 3, action: unreachable}
  - client-fault: {api: FindCoordinator, action: error, error: COORDINATOR_NOT_AVAILABLE}
  - sleep: 25s
  # The new coordinator starts the session again, so it still has the member afterwards.
  - move-coordinator: {group: billing, to: 1}
  # No periodic commit may follow c before the timeout, because that fences the fixed version too.
  - sleep: 16s
  - produce: {topic: orders, key: eva, values: [c]}
  - sleep: 5s
  - heal
  - sleep: 10s
  - produce: {topic: orders, key: eva, values: [d]}
  - wait: {topic: orders, group: billing, committed: 4, timeout_ms: 30000}
  - expect-output: {records: {invoices: [{key: eva, ids: [a, b, c, d]}]}}
