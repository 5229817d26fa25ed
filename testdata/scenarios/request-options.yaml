# The optional keys of the request steps in format version 1.
version: 1
title: Every optional key of the request steps
cluster: {racks: true}
topics:
  t: {replicas: [[1, 2], [2, 1]]}
steps:
  - produce: {topic: t, partition: 1, values: [a, b]}
  - expect-events: {node: 2, kinds: [AppendedAsLeader], events: [], more: true}
  - sleep: 500
  - consume: {topic: t, partition: 1, node: 2, version: 11, rack: r1, redirect: 1}
  - list-offsets:
      {topic: t, partition: 1, node: 2, version: 7, at: latest, leader_epoch: 5, error: UNKNOWN_LEADER_EPOCH}
  - epoch-end:
      {topic: t, partition: 1, node: 2, epoch: 0, leader_epoch: 5, error: UNKNOWN_LEADER_EPOCH}
  - elect: {topic: t, partition: 1, unclean: true, error: ELECTION_NOT_NEEDED}
  - delete-records: {topic: t, partition: 1, node: 2, before: 9, error: OFFSET_OUT_OF_RANGE}
  - reassign: {topic: t, partition: 1, replicas: [2, 3]}
