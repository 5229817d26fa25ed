# highwater scenario run FILE --real -- examples/explore/run kafkajs_copier.js
version: 1
title: KafkaJS stalls after an idle consumer loses the response to a Heartbeat
cluster: {preset: fast}
topics:
  orders: {replicas: [[1, 2, 3], [2, 3, 1]]}
  invoices: {replicas: [[3, 1, 2]]}
steps:
  - produce: {topic: orders, partition: 0, key: eva, values: [a, b]}
  # The coordinator must be the broker whose Fetch ends last.
  - move-coordinator: {group: billing, to: 1}
  - start-command
  - wait: {topic: orders, group: billing, committed: 2}
  - sleep: 1s
  - produce: {topic: orders, partition: 0, key: eva, values: [c]}
  - wait: {topic: orders, group: billing, committed: 3}
  - client-fault: {name: heartbeat, api: Heartbeat, action: drop-response, count: 1}
  - wait: {fault: heartbeat, hits: 1}
  - sleep: 7s
  - produce: {topic: orders, partition: 0, key: eva, values: [d]}
  - expect-output: {restart: true, records: {invoices: [{key: eva, ids: [a, b, c, d]}]}}
