# The rules of a cluster and of a variant, a cluster without the ELR, and the operator's steps.
version: 1
title: an operator turns the ELR on, cancels a reassignment and unregisters its broker
variants:
  - {name: kafka}
  - {name: highwater, rules: highwater}
cluster: {brokers: 4, controllers: 1, rules: kafka, elr: false}
topics:
  orders: {replicas: [[1, 2, 3]], config: {min.insync.replicas: 2}}
steps:
  - produce: {topic: orders, values: [a]}
  - set-elr: {enabled: true}
  - stop: 4
  - reassign: {topic: orders, replicas: [1, 2, 4]}
  - cancel-reassignment: {topic: orders}
  - unregister-broker: 4
  - stop: 2
  - stop: 3
  - wait: {topic: orders, isr: [1], elr: [3], values: [a]}
