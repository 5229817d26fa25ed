# highwater scenario run FILE --real -- examples/explore/run librdkafka_copier.py
version: 1
title: librdkafka keeps the empty assignment that one incomplete Metadata response has caused
cluster: {preset: fast}
topics:
  orders: {replicas: [[1, 2, 3]]}
  invoices: {replicas: [[2, 3, 1]]}
steps:
  - produce: {topic: orders, key: eva, values: [a, b]}
  # The first JoinGroup only gets a member id. After the second, the group's leader requests metadata.
  - trigger:
      api: JoinGroup
      skip: 1
      when: after
      steps:
        - client-fault: {api: Metadata, topic: orders, action: error, error: UNKNOWN_TOPIC_OR_PARTITION, count: 1}
  - start-command
  - expect-output:
      guarantee: exactly-once
      restart: true
      records: {invoices: [{key: eva, ids: [a, b]}]}
