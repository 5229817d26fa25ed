version: 1
title: A producer publishes the revisions of a document
description: A topic that is created on demand can reject a first batch, so this one exists already.
cluster: {preset: fast}
topics:
  documents: {replicas: [[1, 2, 3]]}
steps:
  - wait: {topic: documents, isr: [1, 2, 3]}
