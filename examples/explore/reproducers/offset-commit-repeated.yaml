# highwater scenario run FILE --real -- examples/explore/run AbortWithoutRewind.java --repaired --polled-offsets
version: 1
title: After an abort, the Java producer repeats a TxnOffsetCommit that succeeds
cluster: {preset: fast}
topics:
  orders: {partitions: 2}
  invoices: {partitions: 2}
steps:
  - produce: {topic: orders, partition: 0, values: [a, b, c, d]}
  - produce: {topic: orders, partition: 1, values: [e, f, g, h]}
  # The error must arrive while the producer looks up the group's coordinator, so not every run fails.
  - client-fault: {api: Produce, topic: invoices, action: error, error: TOPIC_AUTHORIZATION_FAILED, count: 1}
  - start-command
  - expect-output:
      guarantee: exactly-once
      restart: true
      records: {invoices: [{ids: [a, b, c, d, e, f, g, h], ordered: false}]}
