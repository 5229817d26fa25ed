# highwater scenario run FILE --real -- examples/explore/run ReorderedRetries.java --idempotent
version: 1
title: An idempotent producer's first batch is overtaken, and then rejected for good
cluster: {brokers: 3, preset: fast, config: {}, log_dirs: 1, racks: false}
topics:
  documents: {replicas: [[1, 2, 3]], config: {}}
steps:
  - wait: {topic: documents, isr: [1, 2, 3]}
  - trigger:
      api: Produce
      topic: documents
      when: before
      steps:
        - sleep: 300
        - client-fault:
            api: Produce
            topic: documents
            action: error
            error: NOT_LEADER_OR_FOLLOWER
            count: 1
  - start-command
  - expect-output:
      guarantee: at-least-once
      id: value
      records:
        documents:
          - key: terms
            ids: ["{\"revision\": 1, \"text\": \"text text text text text text text text text text text ...#ef8af8325ed89f6c", "{\"revision\": 2, \"text\": \"text text text text text text text text text text text ...#e79dafa396367b9b", "{\"revision\": 3, \"text\": \"text text text text text text text text text text text ...#7fad65d99f8a2d9f", "{\"revision\": 4, \"text\": \"text text text text text text text text text text text ...#d2f31b5d1a54ea92", "{\"revision\": 5, \"text\": \"text text text text text text text text text text text ...#451d69530fa39d32", "{\"revision\": 6, \"text\": \"text text text text text text text text text text text ...#f429f94b5841a6ae", "{\"revision\": 7, \"text\": \"text text text text text text text text text text text ...#d93f8f8f4e05535a", "{\"revision\": 8, \"text\": \"text text text text text text text text text text text ...#add604946abff2e9", "{\"revision\": 9, \"text\": \"text text text text text text text text text text text ...#2daeb9792b444c87", "{\"revision\": 10, \"text\": \"text text text text text text text text text text text...#bafd8db2cd8bc7bd", "{\"revision\": 11, \"text\": \"text text text text text text text text text text text...#f7e804323dec0f6a", "{\"revision\": 12, \"text\": \"text text text text text text text text text text text...#68e1d211e34102e1"]
