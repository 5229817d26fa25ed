# highwater scenario run FILE --real -- examples/explore/run librdkafka_copier.py --no-watchdog --rebootstrap
version: 1
title: After an outage, librdkafka sends offsets to a coordinator that it has discarded
cluster: {preset: fast}
topics:
  orders: {replicas: [[1, 2, 3]]}
  invoices: {replicas: [[1, 2, 3]]}
steps:
  - produce: {topic: orders, values: [a]}
  - start-command
  - await-output: 1
  # The stall depends on a race in the client, so not every run fails.
  - client-fault: {action: unreachable}
  - sleep: 5000
  - heal
  - produce: {topic: orders, values: [b, c, d]}
  - expect-output:
      guarantee: exactly-once
      restart: true
      records: {invoices: [{ids: [a, b, c, d], ordered: false}]}
