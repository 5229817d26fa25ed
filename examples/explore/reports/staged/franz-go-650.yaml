# highwater scenario run FILE --real --strict -- examples/explore/reports/run franz-go-650
version: 1
title: franz-go stops consuming when a commit cancels a shared coordinator lookup
cluster: {preset: fast}
topics:
  orders: {replicas: [[1, 2, 3]]}
  invoices: {replicas: [[1, 2, 3]]}
steps:
  - produce: {topic: orders, values: [a, b]}
  # A heartbeat waits for the commit's lookup, which the next automatic commit cancels after 5 s.
  - trigger:
      api: OffsetCommit
      steps:
        - client-fault: {name: lookup, api: FindCoordinator, action: delay, delay_ms: 7000, count: 1}
        - move-coordinator: {group: billing}
  - start-command
  - sleep: 18s
  - produce: {topic: orders, values: [c, d]}
  - expect-output: {restart: true, records: {invoices: [{ids: [a, b, c, d], ordered: false}]}}
