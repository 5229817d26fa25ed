# highwater scenario run FILE --real --strict -- examples/explore/reports/run librdkafka-4964
version: 1
title: librdkafka corrupts its metadata cache when a topic gets a new id
cluster: {preset: fast}
topics:
  orders: {replicas: [[1, 2, 3]]}
  invoices: {replicas: [[2, 3, 1]]}
steps:
  - start-command
  - await-command
  - sleep: 3s
  # The consumer must not see the topic's absence, only its new id.
  - client-fault: {api: Metadata, client_id: rdkafka, action: pause}
  - delete-topic: {topic: orders}
  - create-topic: {topic: orders, replicas: [[1, 2, 3]]}
  - sleep: 500ms
  - heal
  - sleep: 3s
  # A use after free does not always crash, so not every run fails, even with three more rounds.
  - client-fault: {api: Metadata, client_id: rdkafka, action: pause}
  - delete-topic: {topic: orders}
  - create-topic: {topic: orders, replicas: [[1, 2, 3]]}
  - sleep: 500ms
  - heal
  - sleep: 3s
  - client-fault: {api: Metadata, client_id: rdkafka, action: pause}
  - delete-topic: {topic: orders}
  - create-topic: {topic: orders, replicas: [[1, 2, 3]]}
  - sleep: 500ms
  - heal
  - sleep: 3s
  - client-fault: {api: Metadata, client_id: rdkafka, action: pause}
  - delete-topic: {topic: orders}
  - create-topic: {topic: orders, replicas: [[1, 2, 3]]}
  - sleep: 500ms
  - heal
  - sleep: 3s
  - produce: {topic: orders, key: eva, values: [a, b]}
  - expect-output: {restart: true, records: {invoices: [{key: eva, ids: [a, b]}]}}
