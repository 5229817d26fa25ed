version: 1
title: A group divides the work
description: How consumers share a topic's partitions, and take over from one that fails.
only: [simulated]
cluster:
  brokers: 2
  controllers: 1
  config: {offsets.topic.num.partitions: 1, group.initial.rebalance.delay.ms: 0}
topics:
  orders: {replicas: [[1], [2], [1]]}
# Each `partition` below is the one that the Java client chooses for the key. A `poll` reads from one
# broker: node 2 has partition 1, and node 1 has the others.
steps:
  - panel: topic
  - hide: all
  - show: [consumer, offsets]
  - produce: {topic: orders, partition: 0, key: bob, values: [a, b]}
    note: a producer writes six orders
  - produce: {topic: orders, partition: 1, key: joe, values: [c, d]}
    note: two of them are Joe's
  - produce: {topic: orders, partition: 2, key: ann, values: [e, f]}
    note: and two are Ann's
  - join-group: {topic: orders, group: billing, consumer: A}
    note: consumer A joins the group billing
  - spotlight: consumer
  - explain: |
      Six orders are waiting to be billed. Consumers that share such a job form a consumer group, and are called its members.
      The group billing has one member so far. Consumer A is assigned all three partitions.

  - predict:
      question: To bill faster, consumer B joins the group before A has read anything. Which records does B get?
      observe: records
      choices:
        - text: A copy of every record
          value: a, b, c, d, e, f
          feedback: Every customer would then be billed twice.
        - text: Every second record of each log
          value: b, d, f
          feedback: B could then bill Bob's b before A has billed his a.
        - {text: The records of one partition, value: "c, d", correct: true}
  - join-group: {topic: orders, group: billing, consumer: B}
    note: consumer B joins the group
  - poll: {topic: orders, consumer: A, node: 1, values: [a, b, e, f]}
    note: A reads
  - poll: {topic: orders, consumer: B, node: 2}
    note: B reads
  - spotlight: consumer
  - reveal: >
      The group has divided the partitions again, which is called a rebalance. Each partition has one
      reader in the group, so each key's records are still processed in order.

  - commit-offsets: {topic: orders, consumer: A}
    note: A commits its offsets
  - commit-offsets: {topic: orders, consumer: B}
    note: B commits its offset
  - explain: |
      A and B have billed their orders. Each now saves its progress in Kafka, which is called committing.
      The committed offset is the next one to read. Here it is 2 in every partition.

  - predict:
      question: Consumers C and D join too, so the group has four members. How many partitions does D get?
      observe: requested_partitions
      choices:
        - {text: It gets no partition, value: 0, correct: true}
        - text: It shares one
          value: 1
          feedback: Two readers of one partition could process a key's records out of order.
        - text: It helps with all three
          value: 3
          feedback: A group never splits a partition between members.
  - join-group: {topic: orders, group: billing, consumer: C}
    note: consumer C joins the group
  - join-group: {topic: orders, group: billing, consumer: D}
    note: consumer D joins the group
  - poll: {topic: orders, consumer: D, node: 1, max_wait_ms: 0}
    note: D tries to read
  - spotlight: consumer
  - reveal: >
      Three partitions keep at most three members busy, and D stands by. The number of partitions limits
      how much a group can do in parallel.

  - produce: {topic: orders, partition: 1, key: joe, values: [g]}
    note: the producer writes g with the key joe
  - predict:
      question: >
        Joe's order g arrives, but B crashes before it can read it. A rebalance gives partition 1 to
        another member. What does that member read?
      observe: records
      choices:
        - text: Records c, d and g
          value: c, d, g
          feedback: That would happen if B had crashed before committing.
        - {text: Only record g, value: g, correct: true}
        - text: Only later records
          value: none
          feedback: Record g was never handed over to B. It is still in the log.
  - expire-member: {group: billing, client_id: B}
    note: B has crashed, and Kafka removes it from the group
  - join-group: {topic: orders, group: billing, consumer: A}
    note: the other members rebalance
  - poll: {topic: orders, consumer: C, node: 2}
    note: C reads
  - spotlight: consumer
  - reveal: |
      C took over partition 1, and started at offset 2, which B had committed. That offset belongs to the group, so it outlives any member.
      A rebalance can move other partitions too: C handed partition 2 to D, which was standing by.

  - commit-offsets: {topic: orders, consumer: C}
    note: C commits its offset
  - predict:
      question: >
        The warehouse needs the orders too. Its consumer E joins a new group, shipping, and is set to
        start at the oldest record. What does it find in partition 1?
      observe: records
      choices:
        - text: Nothing, as billing has read it all
          value: none
          feedback: A queue would have forgotten them. A commit deletes nothing.
        - {text: "Everything that billing has read there", value: "c, d, g", correct: true}
  - join-group: {topic: orders, group: shipping, consumer: E}
    note: consumer E joins the group shipping
  - poll: {topic: orders, consumer: E, node: 2}
    note: E reads partition 1
  - reveal: |
      Each group has its own members and its own committed offsets.
      To sum up: consumers in one group divide the records, and each group gets all of them.
