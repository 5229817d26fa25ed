version: 1
title: A challenge
cluster: {controllers: 1, preset: fast}
topics:
  t: {replicas: [[1, 2, 3]]}
steps:
  - produce: {topic: t, values: [a]}
  - hide: all
  - show: [1, producer]
  - explain: |
      One broker has one record.
      This is a second paragraph.
  - show: [2, 3, controller]
  - spotlight: high-watermark
  - explain: So do its followers.
  - show: all
  - panel: sequence
  - challenge:
      goal: Lose an acknowledged record.
      hint: Who has a record when `acks=1` acknowledges it?
      controls: [produce, cut, kill, heal]
      condition: {topic: t, min_lost: 1}
      success: Only the old leader had it.
      solution:
        - cut: {from: 1, plane: data}
        - produce: {topic: t, values: [b], acks: 1}
          note: write b with acks=1
        - kill: 1
        - heal
        - wait: {topic: t, not_leader: 1}
