version: 1
title: a new follower starts from the tier, with its epochs and producer state
description: |
  A broker joins a partition whose records are only in the remote tier. The leader responds with
  OFFSET_MOVED_TO_TIERED_STORAGE, and the follower copies no record: it restores the leader epochs
  and the producer state from the tier, which it must be able to reach. As the leader, it then knows
  where an old epoch ends, recognizes a retry, and serves the whole log. Origin: KIP-405.
rules: [R04, R03]
only: [simulated, real]
cluster:
  brokers: 3
  config:
    remote.log.storage.system.enable: true
    remote.log.manager.task.interval.ms: 100
    remote.fetch.max.wait.ms: 10000
topics:
  t:
    replicas: [[1, 2]]
    config: {remote.storage.enable: true, min.insync.replicas: 1}
steps:
  - produce: {topic: t, acks: all, values: [a, b], producer: p, sequence: 0, offset: 0}
  - move-leader: {topic: t, to: 2}
  - produce: {topic: t, acks: all, values: [c], producer: p, sequence: 2, offset: 2}
  - set-config: {topic: t, config: {local.retention.ms: 1}}
  - wait: {topic: t, node: 2, log_start: 0, local_log_start: 3}
    note: the leader has a, b and c only in the tier
  - fail-tier: {node: 3}
  - mark
  - reassign: {topic: t, replicas: [2, 3]}
  - wait: {topic: t, node: 3, role: follower}
  - sleep: 500
  - expect: {topic: t, node: 3, log_end: 0, isr: [1, 2]}
    note: b3 cannot join while the tier is unavailable to it
  - repair-tier
  - wait: {topic: t, isr: [2, 3]}
  - expect: {topic: t, node: 3, log_start: 0, local_log_start: 3, log_end: 3}
  - expect-events:
      {node: 3, kinds: [TruncatedFully, AppendedAsFollower], events: [reset log to offset 3]}
    note: b3 joins the ISR without replicating a record
    only: [simulated]
  - move-leader: {topic: t, to: 3}
  - epoch-end: {topic: t, epoch: 0, found: {epoch: 0, end_offset: 2}}
    note: b3 knows where an epoch ends that it never had on its disk
  - produce: {topic: t, acks: all, values: [c], producer: p, sequence: 2, offset: 2}
    note: b3 recognizes the retry of c as a duplicate
  - produce: {topic: t, acks: all, values: [d], producer: p, sequence: 3, offset: 3}
  - consume: {topic: t, offset: 0, values: [a, b, c, d]}
    note: b3 serves each record once
