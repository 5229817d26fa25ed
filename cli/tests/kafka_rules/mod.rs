//! Tests that `--rules kafka` follows Apache Kafka. The ignored ones run Kafka, and are the stage
//! `kafka-rules` of `.ci/full`.

mod histories;
mod scenarios;
