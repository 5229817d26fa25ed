version: 1
title: Kafka's rules and Highwater's
description: Two crashes and a power loss, which lose a committed record under only one set of rules.
rules: [C06, C09]
only: [simulated]
terms:
  ELR: The eligible leader replicas. They left the ISR with every committed record.
  unclean shutdown: A crash or a power loss. After one, a broker cannot tell whether its log is complete.
variants:
  - {name: kafka, title: Kafka's rules, rules: kafka, expect_violation: true}
  - {name: highwater, title: Highwater's rules, rules: highwater}
cluster: {controllers: 1}
topics:
  orders:
    replicas: [[1, 2, 3]]
    config: {min.insync.replicas: 2}
steps:
  - hide: all
  - show: [1, 2, 3, offsets, roles, isr, elr, min-isr, acknowledgements]
  - produce: {topic: orders, values: [a]}
    note: a producer writes a with acks=all
  - variants: [kafka]
    explain: |
      Record a is committed on three brokers. With min.insync.replicas=2, it should survive the loss of any one copy.
      We will stage one failure twice: first under the rules of Apache Kafka 4.4.0, and then under Highwater's own.

  - kill: 2
    note: broker 2 crashes
  - wait: {topic: orders, isr: [1, 3]}
  - kill: 3
    note: broker 3 crashes
  - wait: {topic: orders, isr: [1], elr: [3]}
  - variants: [kafka]
    spotlight: [isr, elr]
  - variants: [kafka]
    explain: >
      Both followers have crashed, which harms no disk. Broker 2 left while the ISR could still commit
      without it. When broker 3 left, the ISR became too small for that, so broker 3 is in the ELR.

  - variants: [kafka]
    predict:
      question: Now the leader, broker 1, loses power, a few seconds after the write. What is on its disk?
      observe: values
      node: 1
      choices:
        - text: Record a, which is committed
          value: a
          feedback: Committed means copied to other brokers. By default, Kafka does not wait for a disk.
        - {text: An empty log, value: none, correct: true}
  - power-loss: 1
    note: broker 1 loses power
  - wait: {topic: orders, leader: none}
  - variants: [kafka]
    spotlight: 1
  - variants: [kafka]
    reveal: >
      The operating system had not yet written the record to the disk. Only this replica has lost data, and the
      other two are intact.

  - variants: [kafka]
    predict:
      question: Brokers 2 and 3 restart. Both have the record, and broker 3 was in the ELR. Who leads?
      observe: leader
      choices:
        - {text: Neither of them, value: none, correct: true}
        - text: Broker 2
          value: 2
          feedback: It left the ISR first, so it may have missed committed records.
        - text: Broker 3
          value: 3
          feedback: It would, if it had stopped cleanly.
  - start: 2
    note: broker 2 restarts
  - start: 3
    note: broker 3 restarts
  - wait: {topic: orders, leader: none, elr: [1], live: [2, 3]}
  - variants: [kafka]
    spotlight: elr
  - variants: [kafka]
    reveal: >
      Broker 3 reported an unclean shutdown, so the controller removed it from the ELR. The partition
      waits for broker 1, which is the only member left.

  - variants: [kafka]
    predict:
      question: >
        Broker 1 restarts, and leaves the ELR for the same reason. No replica is now known to be
        complete, and unclean elections are off. What does Kafka do?
      observe: leader
      choices:
        - text: It waits for an operator
          value: none
          feedback: That would be safe, but Kafka has a fallback for this case.
        - text: It elects a replica that has the record
          value: 2..3
          feedback: Kafka's controller does not know what the logs contain.
        - {text: It elects the last leader again, value: 1, correct: true}
  - variants: [highwater]
    predict:
      question: >
        We have repeated every step under Highwater's rules, with the same results so far. Here, a
        broker also reports where its log ends. Broker 1 restarts. What does its log have afterwards?
      observe: values
      node: 1
      choices:
        - text: Nothing, as in the other run
          value: none
          feedback: That would happen if the controller trusted the last leader.
        - {text: "Record a, copied from a new leader", value: a, correct: true}
  - start: 1
    note: broker 1 restarts
  - wait: {topic: orders, isr: [1, 2, 3]}
    note: a leader is elected, and the others follow it
  - sleep: 1000
  - spotlight: [1, 2, 3]
  - variants: [kafka]
    reveal: >
      Kafka elected broker 1 without comparing the logs. Its followers then truncated theirs to match,
      so one damaged replica erased two intact copies of the record.
  - variants: [highwater]
    reveal: >
      The controller compared the three logs, and elected one of the most complete. Broker 1 followed
      that leader, and got record a back.

  - variants: [kafka]
    expect: {topic: orders, lost: [a]}
  - variants: [highwater]
    expect: {topic: orders, values: [a], lost: []}
  - hide: [min-isr, isr]
  - show: counters
  - variants: [highwater]
    explain: |
      Kafka's rules lost the record, and Highwater's kept it. So a test that passes under Highwater's rules can fail on Kafka. Add `--rules kafka` to test against the rules that you deploy.
      On Kafka, `flush.messages=1` prevents this loss, at the cost of slower writes.
