# highwater scenario run FILE --real --strict -- examples/explore/reports/run kafka-python-1701
version: 1
title: kafka-python refetches a batch whose last record was compacted
cluster: {preset: fast}
x-pad: &pad >-
  xxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxx
  xxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxx
  xxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxx
  xxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxx
  xxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxx
  xxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxx
  xxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxx
  xxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxx
  xxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxx
  xxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxx
# With these 80 kB on each record, two batches of seven do not fit in a fetch of 1 MiB.
x-headers: &headers {
  h0: *pad, h1: *pad, h2: *pad, h3: *pad, h4: *pad, h5: *pad, h6: *pad, h7: *pad, h8: *pad, h9: *pad, h10: *pad,
  h11: *pad, h12: *pad, h13: *pad, h14: *pad, h15: *pad, h16: *pad, h17: *pad, h18: *pad, h19: *pad, h20: *pad,
  h21: *pad, h22: *pad, h23: *pad, h24: *pad, h25: *pad, h26: *pad, h27: *pad, h28: *pad, h29: *pad, h30: *pad,
  h31: *pad, h32: *pad, h33: *pad, h34: *pad, h35: *pad, h36: *pad, h37: *pad, h38: *pad, h39: *pad, h40: *pad,
  h41: *pad, h42: *pad, h43: *pad, h44: *pad, h45: *pad, h46: *pad, h47: *pad, h48: *pad, h49: *pad, h50: *pad,
  h51: *pad, h52: *pad, h53: *pad, h54: *pad, h55: *pad, h56: *pad, h57: *pad, h58: *pad, h59: *pad, h60: *pad,
  h61: *pad, h62: *pad, h63: *pad, h64: *pad, h65: *pad, h66: *pad, h67: *pad, h68: *pad, h69: *pad, h70: *pad,
  h71: *pad, h72: *pad, h73: *pad, h74: *pad, h75: *pad, h76: *pad, h77: *pad, h78: *pad, h79: *pad
  }
topics:
  orders: {replicas: [[1, 2, 3]], config: {cleanup.policy: compact, segment.ms: 500}}
  invoices: {replicas: [[2, 3, 1]]}
steps:
  - produce:
      topic: orders
      headers: *headers
      records: [{key: a, value: a}, {key: b, value: b}, {key: c, value: c}, {key: d, value: d},
        {key: e, value: e}, {key: f, value: f}, {key: g, value: g}, {key: h, value: replaced}]
  - produce:
      topic: orders
      headers: *headers
      records: [{key: h, value: h}, {key: i, value: i}, {key: j, value: j}, {key: k, value: k},
        {key: l, value: l}, {key: m, value: m}, {key: n, value: n}]
  - sleep: 1s
  - produce: {topic: orders, key: o, values: [o]}
  - wait: {topic: orders, values: [a, b, c, d, e, f, g, h, i, j, k, l, m, n, o]}
  - start-command
  - expect-output:
      restart: true
      records:
        invoices:
          - {key: a, ids: [a]}
          - {key: b, ids: [b]}
          - {key: c, ids: [c]}
          - {key: d, ids: [d]}
          - {key: e, ids: [e]}
          - {key: f, ids: [f]}
          - {key: g, ids: [g]}
          - {key: h, ids: [h]}
          - {key: i, ids: [i]}
          - {key: j, ids: [j]}
          - {key: k, ids: [k]}
          - {key: l, ids: [l]}
          - {key: m, ids: [m]}
          - {key: n, ids: [n]}
          - {key: o, ids: [o]}
