# Single messages and timers on demand, as in the scenarios that model-check writes.
version: 1
title: One follower copies a record, and the other is expired
cluster: {controllers: 1, config: {replica.lag.time.max.ms: 600000}}
topics:
  orders: {replicas: [[1, 2, 3]]}
steps:
  - run-task: {task: suspend-maintenance, node: 1}
  - hold: {message: Fetch}
  - sleep: 400
  - produce: {topic: orders, values: [a], acks: 1}
  - deliver: {message: Fetch, from: 2, to: 1, lose_response: true}
  - expect: {topic: orders, node: 2, log_end: 0}
  - deliver: {message: Fetch, from: 2, count: 2}
  - run-task: {task: expire-followers, node: 1, topic: orders, followers: [3]}
  - expect: {topic: orders, isr: [1, 2], high_watermark: 1}
  - run-task: {task: write-back, node: 1, topic: orders, offset: 1}
  - power-loss: 1
  - run-task: {task: expire-session, node: 1}
  - start: 1
  - wait: {topic: orders, leader: 2, node: 1, log_end: 1}
