# highwater scenario run FILE --real -- examples/explore/run kafkajs_copier.js --any-partition
version: 1
title: KafkaJS retries on another partition, and reuses a sequence number
cluster: {preset: fast}
topics:
  orders: {partitions: 2}
  invoices: {partitions: 2}
steps:
  - produce: {topic: orders, partition: 0, values: [a, b, c, d]}
  - produce: {topic: orders, partition: 1, values: [e, f, g, h]}
  - client-fault: {api: Produce, topic: invoices, action: drop-response, count: 1}
  - start-command
  - expect-output:
      guarantee: exactly-once
      restart: true
      records: {invoices: [{ids: [a, b, c, d, e, f, g, h], ordered: false}]}
