version: 1
title: Input flows while faults come and go
repeat: 3
topics:
  orders: {partitions: 1}
steps:
  - client-fault: {action: limit-fetch, max_bytes: 1}
  - start-command
  - stream-input: {entry: 0, duration_ms: 20000, burst: 4}
  - supervise: 5000
  - client-fault: {name: fault-2, action: hide-broker, broker: 2, count: 1}
  - trigger: {name: fault-3, api: Fetch, steps: [{kill: 3, may_fail: true}]}
  - supervise: 4000
  - release: {name: fault-2}
  - {start: 3, may_fail: true}
  - expect-output: {may_be_terminated: true, records: {invoices: [{ids: [a]}]}}
