# highwater scenario run FILE --real --strict -- examples/explore/reports/run kafka-go-1022
version: 1
title: kafka-go ignores a heartbeat's error, and never takes over a dead member's partition
# Kafka's default delay puts both instances in the first generation.
cluster: {preset: fast, config: {group.initial.rebalance.delay.ms: 3000}}
topics:
  orders: {replicas: [[1, 2, 3], [2, 3, 1]]}
  invoices: {replicas: [[3, 1, 2]]}
steps:
  - produce: {topic: orders, partition: 0, key: eva, values: [a]}
  - produce: {topic: orders, partition: 1, key: tom, values: [b]}
  # This loads the coordinator, so that neither instance backs off before it joins.
  - move-coordinator: {group: billing}
  - start-command
  - start-command: {name: second}
  - wait: {topic: orders, group: billing, lag: 0}
  - kill-command: {name: second}
  - produce: {topic: orders, partition: 0, key: eva, values: [c]}
  - produce: {topic: orders, partition: 1, key: tom, values: [d]}
  - expect-output:
      restart: true
      records: {invoices: [{key: eva, ids: [a, c]}, {key: tom, ids: [b, d]}]}
