# highwater scenario run FILE --real --strict -- examples/explore/reports/run franz-go-undone-seek
version: 1
title: An epoch validation undoes franz-go's rewind after an abort
cluster: {preset: fast}
topics:
  orders: {replicas: [[1, 2, 3]]}
  invoices: {replicas: [[3, 1, 2]]}
steps:
  - produce: {topic: orders, key: eva, values: [a, b]}
  - start-command
  - wait: {topic: orders, group: billing, committed: 2}
  # The leader moves during the second transaction, which aborts while the validation is pending.
  - client-fault: {name: output, api: Produce, topic: invoices, action: pause}
  - produce: {topic: orders, key: eva, values: [c, d]}
  - wait: {fault: output, hits: 1}
  - client-fault: {name: validation, api: OffsetForLeaderEpoch, action: delay, delay_ms: 2000, count: 1}
  - move-leader: {topic: orders, to: 2}
  - wait: {fault: validation, hits: 1}
  - client-fault: {api: TxnOffsetCommit, action: error, error: ILLEGAL_GENERATION, count: 1}
  - release: {name: output}
  - sleep: 4s
  - produce: {topic: orders, key: eva, values: [e, f]}
  - expect-output:
      guarantee: exactly-once
      restart: true
      records: {invoices: [{key: eva, ids: [a, b, c, d, e, f]}]}
