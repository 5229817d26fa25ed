# highwater scenario run FILE --real --strict -- examples/explore/reports/run librdkafka-deposed-leader
version: 1
title: librdkafka resets a valid offset that a deposed leader does not have
cluster: {preset: fast}
topics:
  orders: {replicas: [[1, 2, 3]]}
  invoices: {replicas: [[2, 3, 1]]}
steps:
  - produce: {topic: orders, key: eva, values: [a, b]}
  - move-coordinator: {group: billing, to: 2}
  - client-fault: {api: Metadata, topic: orders, client_id: rdkafka, action: stale-metadata}
  - isolate: 1
  - wait: {topic: orders, not_leader: 1}
  - produce: {topic: orders, key: eva, values: [c, d]}
  # An earlier instance has copied these four orders.
  - join-group: {topic: orders, group: billing, consumer: earlier}
  - poll: {topic: orders, consumer: earlier, values: [a, b, c, d]}
  - commit-offsets: {topic: orders, consumer: earlier}
  - expire-member: {group: billing}
  - start-command
  - sleep: 10s
  - heal
  - produce: {topic: orders, key: eva, values: [e]}
  - expect-output: {restart: true, records: {invoices: [{key: eva, ids: [e]}]}}
