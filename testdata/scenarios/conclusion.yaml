version: 1
title: A follower lacks a record
topics:
  t: {replicas: [[1, 2]]}
steps:
  - hide: holds
  - hold: {message: "response:Fetch"}
  - produce: {topic: t, values: [a], acks: 1}
    note: a producer writes a
  - explain: Only the leader has a.
  - conclusion: Broker 2 lacks a.
  - expect: {topic: t, node: 2, values: [a]}
