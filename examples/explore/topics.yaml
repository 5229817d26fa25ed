version: 1
title: The topics of a shop
cluster: {preset: fast}
topics:
  orders: &replicated {partitions: 2, config: {min.insync.replicas: 2}}
  payments: *replicated
  shipments: *replicated
  totals: *replicated
  invoices: *replicated
  dead-letters: *replicated
