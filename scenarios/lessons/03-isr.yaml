version: 1
title: The ISR shrinks and expands
description: How a leader stops waiting for a slow follower, and how that follower returns.
rules: [H03, H04, H05, H09, C01]
only: [simulated]
terms:
  replica.lag.time.max.ms: The lag limit. Kafka's default is 30 seconds.
  AlterPartition: A leader's request to change the ISR.
cluster:
  controllers: 1
  config: {replica.lag.time.max.ms: 4000}
topics:
  orders: {replicas: [[1, 2, 3]]}
steps:
  - hide: all
  - show: [producer, 1, 2, 3, messages, offsets, roles, high-watermark, acknowledgements, legend]
  - produce: {topic: orders, values: [a]}
    note: a producer writes a
  - wait: {topic: orders, node: 2, high_watermark: 1}
  - wait: {topic: orders, node: 3, high_watermark: 1}
  - spotlight: isr
  - explain: |
      Which replicas could take over from the leader? Kafka keeps a list: the in-sync replicas, or ISR. A record is committed once all of them have it.
      Now all three brokers are on it.

  - spotlight: controller
  - explain: >
      The list must outlive any broker, so the controller stores it. The controller is a separate
      node, here number 3000. It also picks each new leader, from the ISR.

  - cut: {name: link, from: 3, to: 1, plane: data, both_ways: true}
    note: cut the link between brokers 3 and 1
  - predict:
      question: >
        Broker 3 is running, but cannot reach the leader. The producer writes b, and broker 2 copies
        it. What is the high watermark three seconds later?
      observe: high_watermark
      choices:
        - {text: Offset 1, value: 1, correct: true}
        - text: Offset 2
          value: 2
          feedback: Broker 3 is in the ISR, so it could still become the leader.
  - produce: {topic: orders, values: [b], pending: true, timeout_ms: 30000}
    note: the producer writes b with acks=all
  - sleep: 3000
    note: three seconds pass
  - spotlight: [3, high-watermark]
  - reveal: The slowest member of the ISR sets the high watermark. Consumers cannot read b, and the producer is waiting.

  - spotlight: [banner, lag]
  - explain: >
      It will not wait forever. A follower may lag for replica.lag.time.max.ms, here 4 seconds. The
      leader checks only every 2 seconds, so removal takes 4 to 6. Three have passed.

  - hide: [banner, lag]
  - await-produce:
    note: the producer gets its acknowledgement
  - expect: {topic: orders, isr: [1, 2], high_watermark: 2}
  - spotlight: isr
  - explain: >
      The time is up, and broker 3 is out of the ISR. Both remaining members have b, so it is
      committed. The write was slow, but it succeeded.

  - panel: sequence
  - explain: >
      The order matters. The leader sent AlterPartition, waited for the controller to confirm it, and
      only then committed b. Otherwise the controller might still elect broker 3, which lacks b.
  - panel: none

  - hold: {name: records, message: "response:Fetch", from: 1, to: 3}
    note: hold the responses to broker 3
  - predict:
      question: >
        We repair the link, but hold the leader's responses. Broker 3's requests arrive again, so the
        leader sees that it is alive. Who is in the ISR?
      observe: isr
      choices:
        - {text: Brokers 1 and 2, value: "1, 2", correct: true}
        - text: Brokers 1 to 3
          value: 1, 2, 3
          feedback: Any member can become the leader, and broker 3 lacks b.
  - release: {name: link}
    note: repair the link
  - wait: {fault: records, hits: 1}
  - sleep: 300
  - spotlight: [3, isr]
  - reveal: >
      Being alive is not enough. To join the ISR, a follower must have every committed record: it must
      fetch from the high watermark or beyond.

  - release: {name: records}
    note: deliver the responses
  - wait: {topic: orders, isr: [1, 2, 3]}
  - wait: {topic: orders, node: 3, high_watermark: 2}
  - spotlight: [3, isr]
  - explain: Broker 3 caught up, and the leader had the controller add it again. Nobody had to intervene.

  - predict:
      question: >
        We cut the link again for 11 seconds, far beyond the 4 second limit. This time nobody writes.
        Who is in the ISR at the end?
      observe: isr
      choices:
        - text: The other two brokers
          value: 1, 2
          feedback: Silence alone does not make the leader remove a follower.
        - {text: All three brokers, value: "1, 2, 3", correct: true}
  - cut: {name: again, from: 3, to: 1, plane: data, both_ways: true}
    note: cut the link again
  - sleep: 11000
    note: eleven seconds pass
  - spotlight: [3, isr]
  - reveal: >
      The leader removes only a follower that lacks records. Broker 3 has the whole log, so the broken
      link goes unnoticed.

  - predict:
      question: The link is still cut, and now the producer writes c. Who is in the ISR three seconds later?
      observe: isr
      choices:
        - text: Brokers 1, 2 and 3
          value: 1, 2, 3
          feedback: The 4 seconds do not count from the write.
        - {text: Brokers 1 and 2, value: "1, 2", correct: true}
  - produce: {topic: orders, values: [c], pending: true}
    note: the producer writes c
  - sleep: 3000
    note: three seconds pass
  - spotlight: [3, isr]
  - reveal: >
      Lag counts from a follower's last caught-up fetch, here before the cut. Once broker 3
      lacked a record, the leader's next check removed it. It checks every 2 seconds.

  - await-produce:
    note: the producer has its acknowledgement
  - release: {name: again}
    note: repair the link
  - wait: {topic: orders, isr: [1, 2, 3]}
  - wait: {topic: orders, node: 3, high_watermark: 3}
  - predict:
      question: >
        Broker 3 is back, and has the whole log. Now it crashes, and nobody writes. Who is in the ISR
        11 seconds later?
      observe: isr
      choices:
        - {text: Brokers 1 and 2, value: "1, 2", correct: true}
        - text: Brokers 1, 2 and 3
          value: 1, 2, 3
          feedback: The leader would keep it, but the controller watches too.
  - kill: 3
    note: broker 3 crashes
  - sleep: 11000
    note: eleven seconds pass
  - spotlight: [controller, isr]
  - reveal: >
      The controller stopped hearing from broker 3, and fenced it: declared it unavailable. So there
      are two ways out of the ISR. The leader removes a lagging follower, and the controller a silent
      broker.
