# highwater scenario run FILE --real --strict -- examples/explore/reports/run platformatic-318
version: 1
title: An idempotent @platformatic/kafka producer requests its id only from the first broker
cluster: {preset: fast}
topics:
  invoices: {replicas: [[2, 3, 1]]}
steps:
  # The broker closes each connection, because no version retries a request that has timed out.
  - client-fault: {name: broken, node: 1, action: disconnect}
  - start-command
  - wait: {fault: broken, hits: 1, timeout_ms: 180000}
  # `expect-output` would remove the fault and end the stall, so this step detects it.
  - wait: {topic: invoices, min_high_watermark: 1, timeout_ms: 30000}
  - heal
  - expect-output: {}
