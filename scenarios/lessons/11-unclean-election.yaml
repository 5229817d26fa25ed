version: 1
title: Unclean election and the ELR
description: When the last in-sync replica dies, wait for a safe leader or give up records.
rules: [C05, C06, H06]
only: [simulated]
terms:
  ISR: The in-sync replicas. Each of them has every committed record.
  min.insync.replicas: The smallest ISR with which a partition still commits records.
  ELR: The eligible leader replicas (KIP-966). They have left the ISR, but still have every committed record.
  high watermark: The offset of the first record that is not committed.
  unclean election: The election of a replica that may lack committed records.
variants:
  - {name: wait, title: Wait for a safe leader}
  - {name: unclean, title: Unclean election}
cluster: {controllers: 1}
topics:
  orders:
    replicas: [[1, 2, 3]]
    config: {min.insync.replicas: 2}
steps:
  - produce: {topic: orders, values: [a]}
    note: a producer writes a
  - stop: 3
    note: broker 3 shuts down
  - wait: {topic: orders, isr: [1, 2]}
  - produce: {topic: orders, values: [b]}
    note: the producer writes b with acks=all
  - variants: [wait]
    explain: >
      We will lose all three brokers, one at a time. Broker 3 is already down and has missed b. The
      ISR is brokers 1 and 2, which just meets this topic's min.insync.replicas of 2.

  - variants: [wait]
    predict:
      question: >
        Broker 2 shuts down too, and leaves the ISR. The controller keeps a second list, the ELR, of
        replicas that are still safe to elect. Who is on it?
      observe: elr
      choices:
        - text: Nobody, only the ISR is safe
          value: none
          feedback: Before KIP-966 that was the rule. But can broker 2 miss a committed record now?
        - {text: Broker 2, value: 2, correct: true}
        - text: Brokers 2 and 3
          value: 2, 3
          feedback: Record b was committed after broker 3 had left.
  - stop: 2
    note: broker 2 shuts down
  - wait: {topic: orders, isr: [1]}
  - variants: [wait]
    reveal: >
      The ISR is now below the minimum, so the high watermark cannot move. Nothing will be committed
      without broker 2, and so it remains a safe leader for as long as this lasts.

  - variants: [wait]
    predict:
      question: >
        Broker 1 crashes. Broker 3 comes back first, and is the only running replica. Who leads three
        seconds later?
      observe: leader
      choices:
        - text: Broker 3
          value: 3
          feedback: It is in neither the ISR nor the ELR, and it lacks b.
        - {text: Nobody, value: none, correct: true}
  - kill: 1
    note: broker 1 crashes
  - wait: {topic: orders, leader: none}
  - start: 3
    note: broker 3 starts
  - wait: {live: [3]}
  - sleep: 3000
  - variants: [wait]
    reveal: >
      By default Kafka prefers an outage to data loss. The partition accepts no writes and serves no
      reads. An operator can now wait for a safe replica, or force an unclean election. First we wait.

  - variants: [wait]
    predict:
      question: >
        Broker 2 comes back. Broker 1, the last member of the ISR, is still down. Who leads?
      observe: leader
      choices:
        - text: Nobody, until broker 1 returns
          value: none
          feedback: Without the ELR it would be so, however long broker 1 took to repair.
        - {text: Broker 2, value: 2, correct: true}
  - variants: [unclean]
    explain: >
      Here is the same outage again: only broker 3 is running, and it has only a. This time the
      operator cannot wait. Setting unclean.leader.election.enable=true would make the same choice
      automatically.
  - variants: [unclean]
    elect: {topic: orders, unclean: true}
    note: the operator forces an unclean election
  - variants: [unclean]
    wait: {topic: orders, leader: 3}
  - variants: [unclean]
    predict:
      question: >
        Broker 3 leads. Now broker 2 comes back with b, which was committed and acknowledged with
        acks=all. What happens to b?
      observe: lost
      choices:
        - text: It is restored, because it was committed
          value: none
          feedback: Broker 2 returns as a follower, and truncates even below its own high watermark.
        - {text: It is lost, value: b, correct: true}
  - start: 2
    note: broker 2 starts
  - wait: {topic: orders, isr: [2, 3]}
  - variants: [wait]
    expect: {topic: orders, lost: []}
  - variants: [wait]
    reveal: >
      The controller elected broker 2 from the ELR, and broker 3 copied b from it. Nothing was lost.
      This needed broker 2's clean shutdown: after a crash, a broker may have lost unflushed records,
      so it is removed from the ELR when it returns.
  - variants: [unclean]
    reveal: >
      Broker 2 removed b to match its leader. The partition was back sooner, but a committed record is
      gone, and consumers may already have acted on it.

  - variants: [unclean]
    predict:
      question: Record b had offset 1. The producer now writes c. Which offset does it get?
      observe: offset
      choices:
        - {text: Offset 1, value: 1, correct: true}
        - text: Offset 2, leaving a gap
          value: 2
          feedback: The leader does not know that b ever existed.
  - variants: [unclean]
    produce: {topic: orders, values: [c]}
    note: the producer writes c
  - variants: [unclean]
    reveal: >
      One offset has now meant two committed records. A consumer that read b would skip c, unless it
      detects the truncation by its leader epoch.

      Unclean election trades consistency for availability. That may suit metrics, but not payments.
