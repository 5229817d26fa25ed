# highwater scenario run FILE --real -- examples/explore/run librdkafka_copier.py --no-watchdog
version: 1
title: librdkafka waits forever for a group coordinator that stays down
cluster: {preset: fast}
topics:
  orders: {replicas: [[1, 2, 3]]}
  invoices: {replicas: [[3, 1, 2], [1, 2, 3]]}
steps:
  # This key goes to broker 1. Broker 3 leads the other partition, so the producer refreshes its
  # metadata when that broker dies, and discards it.
  - produce: {topic: orders, key: eva, values: [a, b]}
  - move-coordinator: {group: billing, to: 3}
  - move-coordinator: {transaction: billing, to: 2}
  - trigger:
      api: TxnOffsetCommit
      group: billing
      steps:
        # The producer must discard broker 3 before it learns of the new coordinator.
        - client-fault: {api: FindCoordinator, group: billing, action: error, error: COORDINATOR_NOT_AVAILABLE, count: 16}
        - kill: 3
  - start-command
  - expect-output:
      guarantee: exactly-once
      restart: true
      leave_down: true
      records: {invoices: [{key: eva, ids: [a, b]}]}
