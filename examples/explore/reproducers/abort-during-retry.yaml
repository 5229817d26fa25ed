# highwater scenario run FILE --real -- examples/explore/run librdkafka_copier.py --no-flush
version: 1
title: After an abort, librdkafka reuses the sequence number of a batch that it was retrying
cluster: {preset: fast}
topics:
  orders: {replicas: [[1, 2, 3]]}
  invoices: {replicas: [[3, 1, 2]]}
steps:
  - produce: {topic: orders, values: [a]}
  - move-coordinator: {group: billing, to: 1}
  - move-coordinator: {transaction: billing, to: 2}
  - start-command
  - await-output: 1
  # The batch of b is appended, but the client retries it for over 2 s. The abort comes after 1 s.
  - client-fault: {api: Produce, topic: invoices, action: error, error: REQUEST_TIMED_OUT, when: after, count: 5}
  - client-fault: {api: TxnOffsetCommit, action: delay, delay_ms: 1000, count: 1}
  - client-fault: {api: TxnOffsetCommit, action: error, error: ILLEGAL_GENERATION, count: 1}
  - produce: {topic: orders, values: [b, c]}
  - expect-output:
      guarantee: exactly-once
      restart: true
      records: {invoices: [{ids: [a, b, c], ordered: false}]}
