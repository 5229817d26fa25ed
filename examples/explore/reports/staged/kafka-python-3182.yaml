# highwater scenario run FILE --real --strict -- examples/explore/reports/run kafka-python-3182
version: 1
title: kafka-python never requests a new producer id after a retried batch expires
cluster: {preset: fast}
topics:
  invoices: {replicas: [[2, 3, 1]]}
steps:
  - client-fault: {name: rejected, api: Produce, action: error, error: NOT_ENOUGH_REPLICAS, skip: 5}
  - start-command
  - wait: {fault: rejected, hits: 1}
  # The rejected batch reaches the delivery timeout of 120 s. Without an id, the next is neither sent nor expired.
  - sleep: 122s
  - heal
  # The status is 1 because of the expired records.
  - wait-for-command: {status: 1, timeout_ms: 45000}
