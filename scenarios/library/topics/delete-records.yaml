version: 1
title: DeleteRecords advances the log start offset on every replica
description: |
  DeleteRecords advances the log start offset, and completes when every live replica has done so.
  Without an offset, it deletes up to the high watermark. A request beyond the high watermark, or to
  a follower, is rejected. Origin: KIP-107.
aliases: [I02]
rules: [I02, F03]
cluster:
  brokers: 3
topics:
  t:
    replicas: [[1, 2, 3]]
steps:
  - wait: {topic: t, leader: 1}
  - produce: {topic: t, acks: all, values: [a0, a1, a2, a3, a4]}
  - produce: {topic: t, acks: all, values: [b0, b1, b2, b3, b4]}
  - delete-records: {topic: t, before: 11, error: OFFSET_OUT_OF_RANGE}
    note: an offset beyond the high watermark is rejected
  - delete-records: {topic: t, node: 2, before: 3, error: NOT_LEADER_OR_FOLLOWER}
    note: a follower rejects the request
  - delete-records: {topic: t, before: 7, log_start: 7}
    note: an offset in the middle of a batch is accepted
  - list-offsets: {topic: t, at: earliest, offset: 7}
    note: the earliest offset is the new log start offset
  - consume: {topic: t, node: 1, offset: 6, error: OFFSET_OUT_OF_RANGE}
    note: a deleted offset is out of range on b1
  - consume: {topic: t, node: 1, offset: 7, log_start: 7}
    note: b1 reports the new log start offset
  - consume: {topic: t, node: 2, offset: 6, error: OFFSET_OUT_OF_RANGE}
    note: a deleted offset is out of range on b2
  - consume: {topic: t, node: 2, offset: 7, log_start: 7}
    note: b2 reports the new log start offset
  - consume: {topic: t, node: 3, offset: 6, error: OFFSET_OUT_OF_RANGE}
    note: a deleted offset is out of range on b3
  - consume: {topic: t, node: 3, offset: 7, log_start: 7}
    note: b3 reports the new log start offset
  - delete-records: {topic: t, log_start: 10}
    note: all committed records are deleted
  - produce: {topic: t, acks: all, values: [c], offset: 10}
    note: new records continue at the next offset
