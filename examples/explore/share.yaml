version: 1
title: A share consumer copies orders to invoices
cluster: {preset: fast}
topics:
  orders: {partitions: 2, config: {min.insync.replicas: 2}}
  invoices: {partitions: 2, config: {min.insync.replicas: 2}}
steps:
  # A share group starts at the latest offset by default, and would skip the input.
  - set-group-config: {group: billing, config: {share.auto.offset.reset: earliest}}
  - produce: {topic: orders, partition: 0, values: [a, b, c, d]}
  - produce: {topic: orders, partition: 1, values: [e, f, g, h]}
