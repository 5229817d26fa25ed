version: 1
title: A committed record is read from the new leader
topics:
  orders: {replicas: [[1, 2, 3]]}
steps:
  - produce: {topic: orders, values: [a]}
  - kill: leader:orders
  - read-committed: {topic: orders, partition: 0, timeout_ms: 30000}
  - read-committed: {topic: orders}
