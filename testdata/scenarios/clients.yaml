version: 1
title: Polling consumers and transactions
cluster: {preset: fast}
topics:
  t: {replicas: [[1, 2], [1, 2]]}
steps:
  - poll: {topic: t, session: true, max_wait_ms: 0, values: []}
  - poll: {topic: t, session: true, max_wait_ms: 30000, pending: true, values: [p]}
  - produce: {topic: t, partition: 1, values: [p]}
  - await-poll
  - produce: {topic: t, values: [a, b], transaction: tx}
  - produce: {topic: t, values: [c], transaction: tx}
  - poll: {topic: t, consumer: careful, read_committed: true, values: [p]}
  - commit: {transaction: tx}
  - produce: {topic: t, values: [aborted], transaction: tx}
  - abort: {transaction: tx}
  - produce: {topic: t, values: [d], transaction: tx}
  - commit: {transaction: tx}
  - wait: {topic: t, high_watermark: 8}
  - poll: {topic: t, consumer: careful, read_committed: true, values: [a, b, c, d]}
  - poll: {topic: t, session: true, values: [a, b, c, aborted, d]}
  - expect: {topic: t, lost: [], duplicated: []}
