# Records with keys, headers and binary values, coordinator actions, and conditions on consumers.
version: 1
title: Records, coordinators and what a consumer sees
cluster: {preset: fast}
topics:
  orders: {replicas: [[1, 2, 3]]}
steps:
  - produce:
      topic: orders
      key: shared
      headers: {source: web}
      records:
        - {value: 1.10, headers: {trace: 007, empty: null}}
        - {key: gone, value: null}
        - {key: {hex: 00ff}, value: {base64: /wA=}, headers: [{key: h, value: {hex: ff}}, {key: h}]}
    as: first
  - consume: {topic: orders, key: shared, values: [1.10]}
  - consume: {topic: orders, key: 0x00ff, values: [0xff00]}
  - produce: {topic: orders, transaction: tx, values: [late]}
  - move-coordinator: {transaction: tx}
  - expire-transaction: {transaction: tx}
  - produce: {topic: orders, transaction: tx, values: [fenced], error: INVALID_PRODUCER_EPOCH}
  - expect: {topic: orders, read_committed: true, values: [1.10, "", 0xff00], lost: [], duplicated: []}
  - expect: {topic: orders, min_high_watermark: $first.offset+4}
  - move-coordinator: {group: billing}
  - expire-member: {group: billing}
  - expire-offsets: {group: billing}
  - expect: {topic: orders, group: billing, committed: -1, lag: 5}
  - expect: {topic: orders, group: billing, lag: 3, read_committed: true}
  - corrupt-records: {topic: orders, offset: 1}
  - move-leader: {topic: orders}
  - consume: {topic: orders, key: shared, values: [1.10]}
  - freeze: transaction-coordinator:tx
    as: coordinator
  - thaw: $coordinator
