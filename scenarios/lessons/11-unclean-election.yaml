version: 1
title: Unclean election and the ELR
description: When the last in-sync replica dies, wait for a safe leader or give up records.
rules: [C05, C06, H06]
only: [simulated]
terms:
  ISR: The in-sync replicas, which the leader waits for.
  unclean election: Electing a replica that may lack committed records.
variants:
  - {name: wait, title: Wait for a safe leader}
  - {name: unclean, title: Unclean election}
cluster: {controllers: 1}
topics:
  orders:
    replicas: [[1, 2, 3]]
    config: {min.insync.replicas: 2}
steps:
  - hide: all
  - show: [1, 2, 3, offsets, roles, high-watermark, isr, min-isr, legend]
  - variants: [wait]
    show: [producer, messages]
  - produce: {topic: orders, values: [a]}
    note: a producer writes a
  - wait: {topic: orders, node: 3, high_watermark: 1}
  - stop: 3
    note: broker 3 shuts down
  - wait: {topic: orders, isr: [1, 2]}
  - sleep: 2500
  - produce: {topic: orders, values: [b]}
    note: the producer writes b with acks=all
  - wait: {topic: orders, node: 2, high_watermark: 2}
  - variants: [wait]
    spotlight: [3, min-isr]
  - variants: [wait]
    explain: >
      We will lose all three brokers, one at a time. Broker 3 went first, and has missed b. The ISR
      just meets this topic's min.insync.replicas of 2.

  - stop: 2
    note: broker 2 shuts down
  - wait: {topic: orders, isr: [1]}
  - sleep: 2500
  - variants: [wait]
    spotlight: 2
  - variants: [wait]
    explain: Broker 2 shuts down too, and leaves the ISR. Only the leader is left.
  - variants: [unclean]
    show: elr
  - variants: [unclean]
    spotlight: elr
  - variants: [unclean]
    expect: {topic: orders, elr: [2]}
  - variants: [unclean]
    explain: |
      We replay the outage. As broker 2 leaves the ISR, the controller adds it to a second list: the eligible leader replicas, or ELR (KIP-966).
      Broker 3 is not on it, since b was committed without it. New clusters have an ELR since Kafka 4.1.

  - variants: [wait]
    predict:
      question: Broker 1 crashes. Broker 3 comes back first, and is the only running replica. Who leads three seconds later?
      observe: leader
      choices:
        - text: Broker 1
          value: 1
          feedback: Its session has expired, so it is fenced.
        - text: Broker 3
          value: 3
          feedback: It lacks b, which is committed.
        - {text: No broker, value: none, correct: true}
  - kill: 1
    note: broker 1 crashes
  - wait: {topic: orders, leader: none}
  - start: 3
    note: broker 3 starts
  - wait: {live: [3]}
  - sleep: 3000
  - variants: [wait]
    spotlight: [3, roles]
  - variants: [wait]
    reveal: By default, Kafka prefers an outage to data loss. The partition accepts no writes and serves no reads.

  - variants: [wait]
    predict:
      question: Broker 2 comes back too. It is not in the ISR, and broker 1 is still down. Who leads?
      observe: leader
      choices:
        - {text: Broker 2, value: 2, correct: true}
        - text: Broker 3
          value: 3
          feedback: It still lacks b.
        - text: No broker
          value: none
          feedback: That was the rule before KIP-966, however long the repair took.
  - variants: [unclean]
    elect: {topic: orders, unclean: true}
    note: the operator forces an unclean election
  - variants: [unclean]
    wait: {topic: orders, leader: 3}
  - variants: [unclean]
    spotlight: [3, roles]
  - variants: [unclean]
    explain: >
      Again only broker 3 is running. This time the operator cannot wait, and forces an unclean
      election. Setting unclean.leader.election.enable=true would do so automatically.
  - variants: [unclean]
    predict:
      question: Broker 2 comes back with b, which was committed and acknowledged with acks=all. What happens to b?
      observe: lost
      choices:
        - {text: Broker 2 removes it, value: b, correct: true}
        - text: Broker 3 copies it
          value: none
          feedback: A leader never fetches from a follower.
  - start: 2
    note: broker 2 starts
  - wait: {topic: orders, isr: [2, 3]}
  - sleep: 500
  - variants: [wait]
    expect: {topic: orders, lost: []}
  - variants: [wait]
    spotlight: [2, roles]
  - variants: [wait]
    reveal: >
      When broker 2 left, the ISR fell below the minimum, so nothing could be committed without it.
      The controller remembered that it is safe. No record was lost.
  - variants: [wait]
    explain: >
      That needed broker 2's clean shutdown. After a crash, a broker may have lost records that it had
      not flushed to disk, so the controller no longer counts on it.
  - show: [acknowledgements, counters]
  - variants: [unclean]
    spotlight: [2, counters]
  - variants: [unclean]
    reveal: >
      A follower must match its leader, whatever it knows to be committed. The partition was back
      sooner, but b is gone, and consumers may already have acted on it.

  - variants: [unclean]
    predict:
      question: Record b had offset 1. The producer now writes c. Which offset does c get?
      observe: offset
      choices:
        - {text: Offset 1, value: 1, correct: true}
        - text: Offset 2
          value: 2
          feedback: The leader does not know that b ever existed.
  - hide: [acknowledgements, counters]
  - variants: [unclean]
    produce: {topic: orders, values: [c]}
    note: the producer writes c
  - variants: [unclean]
    spotlight: epochs
  - variants: [unclean]
    reveal: >
      One offset has now meant two committed records. A consumer that read b would skip c, unless it
      compares leader epochs. That trade may suit metrics, but not payments.
