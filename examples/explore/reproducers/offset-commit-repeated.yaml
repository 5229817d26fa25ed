# highwater scenario run FILE --real -- examples/explore/run AbortWithoutRewind.java --repaired --polled-offsets
version: 1
title: After an abort, the Java producer repeats a TxnOffsetCommit that succeeds
cluster: {preset: fast}
topics:
  orders: {replicas: [[1, 2, 3], [2, 3, 1]]}
  invoices: {partitions: 2}
steps:
  - produce: {topic: orders, partition: 0, values: [a, b, c, d]}
  # The error must arrive while the producer looks up the group's coordinator, so not every run fails.
  - client-fault: {api: FindCoordinator, group: billing, client_id: producer-billing, action: delay, delay_ms: 5000, count: 1}
  - client-fault: {api: Produce, topic: invoices, action: delay, delay_ms: 3000, count: 1}
  - client-fault: {api: Produce, topic: invoices, action: error, error: TOPIC_AUTHORIZATION_FAILED, count: 1}
  # After the abort, the next transaction has records of the other partition only.
  - trigger:
      api: EndTxn
      steps:
        - client-fault: {api: ListOffsets, topic: orders, partition: 0, action: error, error: NOT_LEADER_OR_FOLLOWER, count: 5}
        - produce: {topic: orders, partition: 1, values: [e, f, g, h]}
  - start-command
  - expect-output:
      guarantee: exactly-once
      restart: true
      # On a busy machine, the call could time out before the default has passed.
      timeout_ms: 15000
      records: {invoices: [{ids: [a, b, c, d, e, f, g, h], ordered: false}]}
