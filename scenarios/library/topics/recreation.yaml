version: 1
title: topic ids distinguish a recreated topic from the deleted one
description: |
  A topic is deleted and recreated while one of its brokers is down. That broker returns with the
  old topic's log and must discard it, even though the name and offsets would fit. Origin: KIP-516.
aliases: [I01]
rules: [I01, T11]
cluster:
  brokers: 3
topics:
  t:
    replicas: [[1, 2, 3]]
steps:
  - wait: {topic: t, leader: 1}
  - produce: {topic: t, acks: all, values: [old0, old1, old2, old3, old4]}
  - wait: {topic: t, node: 3, log_end: 5}
  - consume: {topic: t, version: 13, offset: 5}
    note: from Fetch v13, a consumer identifies the topic by its id
    as: old
  - kill: 3
  - wait: {topic: t, isr: [1, 2]}
  - delete-topic: {topic: t}
  - wait: {node: 1, metadata_topics: []}
  - wait: {node: 2, metadata_topics: []}
  - wait: {topic: t, node: 1, has_log: false}
  - wait: {topic: t, node: 2, has_log: false}
  - create-topic: {topic: t, replicas: [[1, 2, 3]]}
  - wait: {topic: t, leader: 1}
  - produce: {topic: t, acks: 1, values: [new0, new1], offset: 0}
  - start: 3
  - wait: {topic: t, isr: [1, 2, 3]}
  - expect: {topic: t, node: 3, log_end: 2, values: [new0, new1]}
    note: b3 has only the new topic's records
  - consume: {topic: t, version: 13, topic_id: $old.topic_id, error: UNKNOWN_TOPIC_ID}
    note: the recreated topic has a different id, and the old one is unknown
  - consume: {topic: t, offset: 5, error: OFFSET_OUT_OF_RANGE}
    note: the old topic's offset is out of range
