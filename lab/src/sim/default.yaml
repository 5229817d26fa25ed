version: 1
title: A cluster to break
cluster:
  brokers: 3
  # Dedicated controllers let every broker fail without the loss of the quorum.
  controllers: 3
  # Long enough to read what is happening, and short enough to wait for.
  config:
    replica.lag.time.max.ms: 6000
    replica.fetch.wait.max.ms: 500
    broker.session.timeout.ms: 6000
    broker.heartbeat.interval.ms: 500
    controller.quorum.election.timeout.ms: 1000
    controller.quorum.fetch.timeout.ms: 2000
topics:
  orders:
    replicas: [[1, 2, 3]]
    config: {min.insync.replicas: 2}
steps:
  - produce: {topic: orders, values: [m0, m1, m2]}
  # The followers learn the high watermark, and their next fetches are parked.
  - sleep: 1100
