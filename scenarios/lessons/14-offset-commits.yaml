version: 1
title: Offset commits and rebalances
description: Where a consumer resumes after another has failed, and why records are processed twice.
only: [simulated]
terms:
  position: The next offset that a consumer will read. It exists only in that consumer's memory.
  group: Consumers that share the work of reading a topic.
  committed offset: The position that a group has saved in Kafka. It is unrelated to the high watermark.
  coordinator: The broker that tracks a group's members and stores its offsets.
  rebalance: A new assignment of the partitions, after a member has joined or left.
  auto-commit: The client commits by itself. The setting is enable.auto.commit.
  generation: A counter that increases with every rebalance.
cluster:
  brokers: 1
  controllers: 1
  config: {offsets.topic.num.partitions: 1, group.initial.rebalance.delay.ms: 0}
topics:
  orders: {replicas: [[1]]}
steps:
  - hide: all
  - show: [consumer, 1, messages, offsets]
  - produce: {topic: orders, values: [a, b]}
    note: a producer writes a and b
  - join-group: {topic: orders, group: billing, consumer: A}
    note: consumer A joins the group billing
  - poll: {topic: orders, consumer: A, values: [a, b]}
    note: A reads a and b
  - explain: >
      Consumer A, in the group billing, has read two orders and charged for them. Reading removes
      nothing from the log. It only moves A's position, which is now 2.

  - predict:
      question: >
        A's memory dies with its process. So A saves its progress with the coordinator, here broker 1.
        It has processed offsets 0 and 1. Which offset does it commit?
      observe: offset
      choices:
        - text: 1, the last that it read
          value: 1
          feedback: Its successor would then process b again.
        - {text: "2, the next one to read", value: 2, correct: true}
  - sleep: 2100
  - commit-offsets: {topic: orders, consumer: A}
    note: A commits
  - expect: {topic: orders, group: billing, committed: 2}
  - reveal: >
      The committed offset is a saved position: the place to resume. It belongs to the group, so it
      outlives A. Our consumers commit explicitly. By default, a client does so on a timer.

  - sleep: 2100
  - join-group: {topic: orders, group: billing, consumer: B}
    note: consumer B joins the group
  - produce: {topic: orders, values: [c, d]}
    note: the producer writes c and d
  - predict:
      question: >
        Consumer B joins to help, which starts generation 2. Orders c and d arrive. The topic has
        one partition, which A keeps in the rebalance. What does B get to read?
      observe: records
      choices:
        - text: Both new records
          value: c, d
          feedback: That would take a group of its own.
        - text: One new record
          value: d
          feedback: A group divides partitions among its members, not records.
        - {text: No new records, value: none, correct: true}
  - poll: {topic: orders, consumer: B, max_wait_ms: 0}
    note: B polls
  - reveal: >
      A partition has one owner in a group, which keeps its records in order. With more members than
      partitions, the rest stand by. B is useful only if A fails.

  - sleep: 2100
  - poll: {topic: orders, consumer: A, values: [c, d]}
    note: A reads c and d
  - hide: messages
  - panel: overview
  - explain: >
      A has read c and d, and charged for them. Its position is 4, but the committed offset is still 2.
      At this moment, just before its next commit, A freezes.

  - panel: none
  - show: messages
  - sleep: 2100
  - expire-member: {group: billing, client_id: A}
    note: A's heartbeats have stopped, and the coordinator removes it
  - join-group: {topic: orders, group: billing, consumer: B}
    note: a rebalance gives the partition to B
  - produce: {topic: orders, values: [e]}
    note: the producer writes e
  - predict:
      question: >
        A sends no heartbeats, so the coordinator removes it, by default after 45 seconds. A
        rebalance gives the partition to B, and order e arrives. Where does B start to read?
      observe: records
      choices:
        - text: At record a
          value: a, b, c, d, e
          feedback: A group with a valid committed offset does not use auto.offset.reset.
        - {text: At record c, value: "c, d, e", correct: true}
        - text: At record e
          value: e
          feedback: That was A's position, and it was never saved.
  - poll: {topic: orders, consumer: B}
    note: B polls
  - reveal: >
      B starts at the committed offset, and charges for c and d a second time. The log has no
      duplicate, so an idempotent producer would not have helped. Whatever was processed after the
      last commit is processed again.

  - sleep: 2100
  - commit-offsets: {topic: orders, consumer: B}
    note: B commits offset 5
  - predict:
      question: >
        B has committed 5. But A was only in a long pause. It wakes up, knows nothing of the
        rebalance, and commits its position, 4. What does the coordinator do?
      observe: error
      choices:
        - {text: It rejects the commit, value: UNKNOWN_MEMBER_ID, correct: true}
        - text: It accepts the commit
          value: none
          feedback: That would move the group back to 4, behind the partition's new owner.
  - sleep: 2100
  - commit-offsets: {topic: orders, consumer: A, error: UNKNOWN_MEMBER_ID}
    note: A tries to commit offset 4
  - expect: {topic: orders, group: billing, committed: 5}
  - reveal: >
      A commit names its member and its generation. A is still in generation 2, and generation 3 has no
      such member. It must join again before it can commit.

  - hide: messages
  - panel: clients
  - explain: >
      Kafka rejected A's commit, but cannot undo A's charges. Committing before processing is no cure:
      a crash then skips records instead.

      So commit after processing, and make it harmless to process a record twice.

  - panel: none
  - explain: >
      The default, auto-commit, saves the position every 5 seconds, so a crash can repeat that much work.

      It can also skip records that you have received but not finished. The Java client commits during
      a later poll, so finish them before you poll again. In librdkafka, a background thread commits
      at any moment.
