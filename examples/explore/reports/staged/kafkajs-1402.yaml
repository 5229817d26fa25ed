# highwater scenario run FILE --real --strict -- examples/explore/reports/run kafkajs-1402
version: 1
title: KafkaJS spins for ever once every broker has closed its connection
cluster: {preset: fast}
topics:
  orders: {replicas: [[1, 2, 3], [2, 3, 1], [3, 1, 2]]}
  invoices: {replicas: [[1, 2, 3]]}
steps:
  - produce: {topic: orders, key: eva, values: [a, b]}
  - start-command
  - wait: {topic: orders, group: billing, committed: 2}
  # The consumer forgets each broker that closes the connection during a fetch.
  - client-fault: {name: fetches, api: Fetch, action: pause}
  - wait: {fault: fetches, hits: 3}
  - release: {name: fetches, lost: true}
  - produce: {topic: orders, key: eva, values: [c, d]}
  - expect-output: {restart: true, records: {invoices: [{key: eva, ids: [a, b, c, d]}]}}
