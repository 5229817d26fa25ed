//! Tests of real in-process clusters: fault injection, metrics and task supervision.

mod faults;
mod metrics;
mod supervision;
