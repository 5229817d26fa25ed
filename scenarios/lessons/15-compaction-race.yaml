version: 1
title: The compaction race
description: A replica misses a deletion, under Kafka's rule and under Highwater's.
rules: [T13]
only: [simulated]
terms:
  compaction: Removing every record for which the log has a later one with the same key.
  tombstone: A record with a key and a null value. It means that the key is deleted.
  delete.retention.ms: How long compaction keeps a tombstone. The default is one day.
  ISR: The in-sync replicas. The controller may elect any of them.
  invariant: A rule that must always hold.
  removal offset: The offset below which a log may have lost tombstones to compaction.
variants:
  - name: kafka
    title: Kafka's rule
    bugs: [uncoordinated-compaction]
    expect_violation: true
  - {name: highwater, title: Highwater's rule}
cluster:
  controllers: 1
  config: {log.cleaner.backoff.ms: 300}
topics:
  users:
    replicas: [[1, 2, 3]]
    config:
      cleanup.policy: compact
      delete.retention.ms: 2000
      segment.ms: 200
      min.cleanable.dirty.ratio: 0
steps:
  - hide: all
  - show: [1, 2, 3, offsets, roles]
  - produce: {topic: users, key: x, values: [a]}
    note: a producer sets key x to a
  - sleep: 500
  - variants: [kafka]
    explain: >
      This topic is a table of users: each record sets a key to a value, here x to a. Only a key's
      latest value matters, so compaction removes the older ones. Each broker compacts its own log.

  - stop: 3
    note: broker 3 shuts down
  - wait: {topic: users, isr: [1, 2]}
  - produce: {topic: users, key: x, tombstone: true}
    note: the producer deletes x
  - sleep: 500
  - variants: [kafka]
    explain: >
      Broker 3 is down for repairs when user x asks to be deleted. A producer can only append, so the
      deletion is a record too: the tombstone at offset 1.

  - variants: [kafka]
    predict:
      question: >
        A third record arrives. Then brokers 1 and 2 compact their logs, and remove the old value of
        x. At which offset do their logs end?
      observe: log_end
      choices:
        - text: "At 2: the rest moves down"
          value: 2
          feedback: That would invalidate every consumer's position.
        - {text: "At 3: the rest stays in place", value: 3, correct: true}
  - produce: {topic: users, key: y, values: [b]}
    note: the producer sets key y to b
  - wait: {topic: users, node: 1, values: ["", b]}
    note: brokers 1 and 2 compact their logs
  - wait: {topic: users, node: 2, values: ["", b]}
  - variants: [kafka]
    reveal: >
      Offsets never change, so compaction leaves a gap. The tombstone stays for now: readers that have
      seen x=a still have to learn of the deletion.

  - variants: [kafka]
    predict:
      question: >
        Tombstones would fill the disk, so delete.retention.ms limits their life, here to two seconds.
        That time passes, but broker 3 has not seen this one. What does the leader's next compaction do?
      observe: values
      choices:
        - {text: It removes the tombstone, value: "b, c", correct: true}
        - text: It waits for broker 3
          value: ", b, c"
          feedback: Kafka's compaction does not consider what a replica that is down has seen.
  - sleep: 2500
  - produce: {topic: users, key: z, values: [c]}
    note: the producer sets key z to c
  - wait: {topic: users, node: 1, values: [b, c]}
    note: brokers 1 and 2 compact again
  - wait: {topic: users, node: 2, values: [b, c]}
  - variants: [kafka]
    reveal: >
      Brokers 1 and 2 now have no trace of x. This is the race: between a replica's return and the
      tombstone's expiry. Here the expiry came first.
  - variants: [highwater]
    explain: >
      We repeat the run with Highwater's rule, which Kafka does not have. Each log remembers its removal
      offset, here 2. The leader compares each follower's fetch offset with it.

  - variants: [kafka]
    predict:
      question: >
        Broker 3 restarts, and fetches from where its log ends. It catches up and rejoins the ISR. What
        does its log have for key x?
      observe: values
      node: 3
      choices:
        - text: No record at all
          value: b, c
          feedback: Nothing in the leader's log shows that x was deleted.
        - text: The tombstone
          value: ", b, c"
          feedback: No replica has the tombstone any more.
        - {text: The old value, value: "a, b, c", correct: true}
  - variants: [highwater]
    predict:
      question: >
        Again broker 3 restarts, fetches from where its log ends, and rejoins the ISR. What does its
        log have for key x?
      observe: values
      node: 3
      choices:
        - {text: No record at all, value: "b, c", correct: true}
        - text: The tombstone
          value: ", b, c"
          feedback: No replica has the tombstone any more, so it cannot be copied.
        - text: The old value
          value: a, b, c
          feedback: That was the result under Kafka's rule.
  - start: 3
    note: broker 3 restarts
  - wait: {topic: users, isr: [1, 2, 3]}
    note: it catches up and rejoins the ISR
  - sleep: 1000
  - show: isr
  - spotlight: 3
  - variants: [kafka]
    reveal: >
      Gaps are normal, so broker 3 fetched straight past this one. It counts as in sync, yet has a
      deleted key. That violates an invariant, and Kafka does not notice.
  - variants: [highwater]
    reveal: >
      Broker 3 fetched from below the removal offset, so it may have missed a deletion. It replaced its
      log with a copy of the leader's. That costs time and traffic, but only after such a long absence.

  - move-leader: {topic: users, to: 3}
    note: broker 3 becomes the leader
  - wait: {topic: users, node: 3, high_watermark: 4}
  - sleep: 2500
  - hide: 2
  - show: messages
  - spotlight: [consumer, 3]
  - variants: [kafka]
    poll: {topic: users, values: [a, b]}
    note: a new consumer starts at offset 0, and finds x=a
  - variants: [kafka]
    explain: >
      Now broker 3 leads, as it might after any rolling restart, and a new consumer reads x=a: the
      deleted user is back. Apache Kafka 4.4.0 behaves like this. To prevent it, keep
      delete.retention.ms above your longest outage.
  - variants: [highwater]
    poll: {topic: users, values: [b]}
    note: a new consumer starts at offset 0, and the first record is y=b
  - variants: [highwater]
    explain: >
      Compare the first record that the consumer gets in the two runs. With Kafka's rule, whether x
      exists depends on who leads. With Highwater's, it stays deleted. Transaction markers expire like
      tombstones, and the same rule protects them.
