# highwater scenario run FILE --real --strict -- examples/explore/reports/run franz-go-unconfirmed-commit
version: 1
title: franz-go rewinds after a commit that took effect but returned UNKNOWN_SERVER_ERROR
cluster: {preset: fast}
topics:
  orders: {replicas: [[1, 2, 3]]}
  invoices: {replicas: [[3, 1, 2]]}
steps:
  - produce: {topic: orders, key: eva, values: [a, b]}
  - start-command
  - wait: {topic: orders, group: billing, committed: 2}
  # The affected version treats the transaction as aborted. The fixed one exits, and is restarted.
  - client-fault: {name: commit, api: EndTxn, action: error, error: UNKNOWN_SERVER_ERROR, when: after, count: 1}
  - produce: {topic: orders, key: eva, values: [c, d]}
  - wait: {fault: commit, hits: 1}
  - expect-output:
      guarantee: exactly-once
      restart: true
      records: {invoices: [{key: eva, ids: [a, b, c, d]}]}
