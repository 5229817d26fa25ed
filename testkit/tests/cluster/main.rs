//! Tests of real in-process clusters: fault injection, metrics and task supervision.

mod compat;
mod faults;
mod historical_bugs;
mod journal;
mod metrics;
mod node_threads;
mod supervision;
