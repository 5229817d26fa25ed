version: 1
title: A service copies orders to invoices, in each customer's order
cluster: {preset: fast}
topics:
  orders: {partitions: 2, config: {min.insync.replicas: 2}}
  invoices: {partitions: 2, config: {min.insync.replicas: 2}}
steps:
  - produce: {topic: orders, partition: 0, key: customer-1, values: [a, b, c, d]}
  - produce: {topic: orders, partition: 1, key: customer-4, values: [e, f, g, h]}
