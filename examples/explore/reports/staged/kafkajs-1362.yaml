# highwater scenario run FILE --real --strict -- examples/explore/reports/run kafkajs-1362
version: 1
title: A KafkaJS member without partitions sends no heartbeat, and never takes over
cluster: {preset: fast}
topics:
  orders: {replicas: [[1, 2, 3]]}
  invoices: {replicas: [[2, 3, 1]]}
steps:
  - produce: {topic: orders, key: eva, values: [a, b]}
  - start-command
  - wait: {topic: orders, group: billing, committed: 2}
  # This fault only counts the members that have completed the rebalance.
  - client-fault: {name: rebalance, api: SyncGroup, action: delay, delay_ms: 1}
  - start-command: {name: second}
  - wait: {fault: rebalance, hits: 2}
  # Random member ids decide who gets the partition. The run fails only if `main` does, which
  # happens in half of the runs.
  - kill-command
  - produce: {topic: orders, key: eva, values: [c, d]}
  - expect-output: {restart: true, records: {invoices: [{key: eva, ids: [a, b, c, d]}]}}
