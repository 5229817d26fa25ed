# highwater scenario run FILE --real -- examples/explore/run kafkajs_copier.js
version: 1
title: KafkaJS fetches an empty batch for ever
cluster: {preset: fast}
topics:
  orders:
    replicas: [[1, 2, 3]]
    config: {cleanup.policy: compact, min.cleanable.dirty.ratio: 0, segment.ms: 100}
  invoices: {replicas: [[2, 3, 1]]}
steps:
  - produce: {topic: orders, key: eva, values: [a]}
  # The cleaner keeps the last batch of an idempotent producer, even without its records.
  - produce: {topic: orders, key: jun, values: [replaced], producer: legacy}
  - produce: {topic: orders, key: jun, values: [b]}
  - sleep: 300
  - produce: {topic: orders, key: kim, values: [c]}
  - compact: {topic: orders, offset: 1, only_wait: true}
  # A broker also returns a single batch if the next one is too large for the fetch.
  - client-fault: {action: limit-fetch, max_bytes: 1}
  - start-command
  - expect-output:
      restart: true
      records: {invoices: [{ids: [a, b, c], ordered: false}]}
