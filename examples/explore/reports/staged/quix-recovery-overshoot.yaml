# highwater scenario run FILE --real --strict -- examples/explore/reports/run quix-recovery-overshoot
version: 1
title: Quix Streams never ends a recovery during which the changelog grows
cluster: {preset: fast}
topics:
  orders: {replicas: [[1, 2, 3]]}
  invoices: {replicas: [[2, 3, 1]]}
steps:
  - produce: {topic: orders, key: eva, values: [a, b]}
  - start-command
  - wait: {topic: orders, group: billing, committed: 2}
  # The first instance crashes while a write to its changelog is delayed.
  - client-fault: {name: write, api: Produce, topic: changelog__billing--orders--default, action: pause, count: 1}
  - produce: {topic: orders, key: eva, values: [c]}
  - wait: {fault: write, hits: 1}
  - kill-command
  - expire-member: {group: billing}
  # The write arrives after the second instance has looked up the changelog's high watermark.
  - client-fault: {name: recovery, api: Fetch, topic: changelog__billing--orders--default, action: pause, count: 1}
  - start-command: {name: second}
  - wait: {fault: recovery, hits: 1}
  - release: {name: write}
  - wait: {topic: changelog__billing--orders--default, high_watermark: 2}
  - release: {name: recovery}
  - produce: {topic: orders, key: eva, values: [d]}
  - expect-output: {restart: true, topics: [invoices], records: {invoices: [{key: eva, ids: [a, b, c, d]}]}}
