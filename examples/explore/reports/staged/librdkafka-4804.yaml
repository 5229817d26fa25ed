# highwater scenario run FILE --real --strict -- examples/explore/reports/run librdkafka-4804
version: 1
title: librdkafka never fetches again after a Metadata response without its topic
cluster: {preset: fast}
topics:
  orders: {replicas: [[1, 2, 3]]}
  invoices: {replicas: [[2, 3, 1]]}
steps:
  - produce: {topic: orders, key: eva, values: [a, b]}
  - start-command
  - wait: {topic: orders, group: billing, committed: 2}
  - client-fault: {name: metadata, api: Metadata, topic: orders, action: error, error: UNKNOWN_TOPIC_OR_PARTITION, count: 1}
  - client-fault: {api: Fetch, topic: orders, action: error, error: NOT_LEADER_OR_FOLLOWER, count: 1}
  - wait: {fault: metadata, hits: 1}
  - sleep: 2s
  - produce: {topic: orders, key: eva, values: [c, d]}
  - expect-output: {restart: true, records: {invoices: [{key: eva, ids: [a, b, c, d]}]}}
