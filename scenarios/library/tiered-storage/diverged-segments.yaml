version: 1
title: remote segments of an abandoned history are never served
description: |
  A leader copies a segment to the remote tier while its follower is down, and then loses the
  partition in an unclean election. The tier now holds other records at the offsets that the new
  leader writes. A replica uses a remote segment only as far as its leader epochs match the replica's
  own, so both brokers serve the shared record from that segment, and nothing after it.
  Origin: KIP-405.
rules: [R03, R04, C05]
only: [simulated, real]
cluster:
  brokers: 5
  config:
    remote.log.storage.system.enable: true
    remote.log.manager.task.interval.ms: 100
    remote.fetch.max.wait.ms: 10000
topics:
  t:
    replicas: [[4, 5]]
    config:
      {remote.storage.enable: true, unclean.leader.election.enable: true, min.insync.replicas: 1}
steps:
  - produce: {topic: t, acks: all, values: [shared]}
  - kill: 5
  - wait: {topic: t, isr: [4]}
  - produce: {topic: t, acks: 1, values: [old1, old2, old3]}
  - set-config: {topic: t, config: {local.retention.ms: 1}}
  - wait: {topic: t, node: 4, local_log_start: 4}
    note: b4 has copied all four records to the tier
  - kill: 4
  - wait: {topic: t, leader: none}
  - start: 5
  - wait: {topic: t, leader: 5}
  - wait: {topic: t, node: 5, local_log_start: 1}
  - consume: {topic: t, offset: 0, values: [shared]}
    note: b5 serves only the part of the remote segment that its own log had
  - produce: {topic: t, acks: all, values: [new1, new2], offset: 1}
  - wait: {topic: t, node: 5, local_log_start: 3}
  - consume: {topic: t, offset: 1, values: [new1, new2]}
    note: the tier has two segments with offset 1, and b5 serves the one of its own epoch
  - start: 4
  - wait: {topic: t, isr: [4, 5]}
  - move-leader: {topic: t, to: 4}
  - consume: {topic: t, offset: 0, values: [shared, new1, new2]}
    note: b4 does not serve the records that it copied to the tier itself
  - expect: {topic: t, lost: [old1, old2, old3]}
    note: the unclean election lost them, although the tier still has their bytes
