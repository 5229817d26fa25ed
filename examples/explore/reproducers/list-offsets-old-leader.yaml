# highwater scenario run FILE --real -- examples/explore/run aiokafka_copier.py
version: 1
title: aiokafka keeps asking a former leader for its first offset
cluster: {preset: fast}
topics:
  orders: {replicas: [[1, 2, 3]]}
  invoices: {replicas: [[2, 3, 1]]}
steps:
  - produce: {topic: orders, key: eva, values: [a, b]}
  - trigger: {api: ListOffsets, steps: [{move-leader: {topic: orders, partition: 0}}]}
  - start-command
  - expect-output:
      guarantee: exactly-once
      restart: true
      records: {invoices: [{key: eva, ids: [a, b]}]}
