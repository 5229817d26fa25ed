# highwater scenario run FILE --real --strict -- examples/explore/reports/run librdkafka-3325
version: 1
title: librdkafka commits a transaction whose records timed out in an outage
cluster: {preset: fast}
topics:
  invoices: {replicas: [[2, 3, 1]]}
steps:
  # The outage begins in the pause between two transactions.
  - client-fault: {name: commit, api: EndTxn, action: delay, delay_ms: 1, when: after, count: 1}
  - start-command
  - wait: {fault: commit, hits: 1}
  - sleep: 100ms
  - client-fault: {action: unreachable}
  # Longer than the program's transaction.timeout.ms, which also limits message.timeout.ms.
  - sleep: 25s
  - heal
  - expect-output:
      guarantee: exactly-once
      records:
        invoices:
          - key: customer-0
            ids: [0, 8, 16, 24, 32, 40, 48, 56, 64, 72, 80, 88, 96, 104, 112, 120, 128, 136, 144, 152, 160, 168, 176,
              184, 192]
          - key: customer-1
            ids: [1, 9, 17, 25, 33, 41, 49, 57, 65, 73, 81, 89, 97, 105, 113, 121, 129, 137, 145, 153, 161, 169, 177,
              185, 193]
          - key: customer-2
            ids: [2, 10, 18, 26, 34, 42, 50, 58, 66, 74, 82, 90, 98, 106, 114, 122, 130, 138, 146, 154, 162, 170, 178,
              186, 194]
          - key: customer-3
            ids: [3, 11, 19, 27, 35, 43, 51, 59, 67, 75, 83, 91, 99, 107, 115, 123, 131, 139, 147, 155, 163, 171, 179,
              187, 195]
          - key: customer-4
            ids: [4, 12, 20, 28, 36, 44, 52, 60, 68, 76, 84, 92, 100, 108, 116, 124, 132, 140, 148, 156, 164, 172, 180,
              188, 196]
          - key: customer-5
            ids: [5, 13, 21, 29, 37, 45, 53, 61, 69, 77, 85, 93, 101, 109, 117, 125, 133, 141, 149, 157, 165, 173, 181,
              189, 197]
          - key: customer-6
            ids: [6, 14, 22, 30, 38, 46, 54, 62, 70, 78, 86, 94, 102, 110, 118, 126, 134, 142, 150, 158, 166, 174, 182,
              190, 198]
          - key: customer-7
            ids: [7, 15, 23, 31, 39, 47, 55, 63, 71, 79, 87, 95, 103, 111, 119, 127, 135, 143, 151, 159, 167, 175, 183,
              191, 199]
