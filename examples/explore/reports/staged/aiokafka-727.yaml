# highwater scenario run FILE --real --strict -- examples/explore/reports/run aiokafka-727
version: 1
title: aiokafka forgets its generation if a commit fails while it rejoins
cluster: {preset: fast}
topics:
  orders: {replicas: [[1, 2, 3]]}
  invoices: {replicas: [[2, 3, 1]]}
steps:
  - produce: {topic: orders, key: eva, values: [a, b]}
  - start-command
  - wait: {topic: orders, group: billing, committed: 2}
  # The commit of c must be sent while the consumer is rejoining.
  - client-fault: {name: produce, api: Produce, topic: invoices, action: pause, count: 1}
  - produce: {topic: orders, key: eva, values: [c]}
  - wait: {fault: produce, hits: 1}
  - client-fault: {name: join, api: JoinGroup, action: delay, delay_ms: 4000, count: 1}
  - expire-member: {group: billing}
  - wait: {fault: join, hits: 1}
  - release: {name: produce}
  - sleep: 8s
  - produce: {topic: orders, key: eva, values: [d]}
  - expect-output: {restart: true, records: {invoices: [{key: eva, ids: [a, b, c, d]}]}}
