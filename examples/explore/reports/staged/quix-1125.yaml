# highwater scenario run FILE --real --strict -- examples/explore/reports/run quix-1125
version: 1
title: Quix Streams leaves its input paused after a rebalance during recovery
cluster: {preset: fast}
topics:
  orders: {replicas: [[1, 2, 3]]}
  invoices: {replicas: [[2, 3, 1]]}
steps:
  - produce: {topic: orders, key: eva, values: [a, b]}
  - start-command
  - wait: {topic: orders, group: billing, committed: 2}
  - stop-command
  # The second instance has no state, so it recovers from the changelog.
  - client-fault: {name: recovery, api: Fetch, topic: changelog__billing--orders--default, action: pause, count: 1}
  - start-command: {name: second}
  - wait: {fault: recovery, hits: 1}
  - client-fault: {name: heartbeat, api: Heartbeat, action: pause, count: 1}
  - client-fault: {api: Heartbeat, action: error, error: REBALANCE_IN_PROGRESS, count: 1}
  - client-fault: {api: JoinGroup, action: delay, delay_ms: 3000, count: 1}
  - wait: {fault: heartbeat, hits: 1}
  # The rebalance begins after the last changelog record, and before the empty poll that ends the recovery.
  - release: {name: recovery}
  - sleep: 300ms
  - release: {name: heartbeat}
  - sleep: 5s
  - produce: {topic: orders, key: eva, values: [c, d]}
  - expect-output: {restart: true, records: {invoices: [{key: eva, ids: [a, b, c, d]}]}}
