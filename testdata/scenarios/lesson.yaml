version: 1
title: A lesson
terms:
  ISR: The in-sync replicas.
  leader: The replica that accepts writes.
  unused: A term that no page mentions.
topics:
  t: {replicas: [[1, 2, 3]]}
steps:
  - explain: Broker 1 is one of the leaders. Nobody misread that.
  - panel: epochs
  - predict:
      question: Broker 3 shuts down. What is the ISR?
      observe: isr
      choices:
        - {text: All three, value: "1, 2, 3", feedback: It leaves before it stops.}
        - {text: The others, value: "1,2", correct: true}
  - stop: 3
  - wait: {topic: t, isr: [1, 2]}
  - reveal: A controlled shutdown needs no timeout.
