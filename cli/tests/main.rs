//! Integration tests of the `highwater` binary, with real processes, sockets, files and clients.
//!
//! ```sh
//! cargo test -p highwater --test main                                  # needs nothing else
//! cargo test -p highwater --test main -- --ignored --skip live_kafka   # needs what .ci/run installs
//! cargo test -p highwater --test main -- --ignored live_kafka          # needs Java and Maven
//! ```
//!
//! Tests run in parallel. One that starts a cluster first takes a [`support::permit`].

mod compare;
mod kafka_rules;
mod live_kafka;
mod real;
mod support;
