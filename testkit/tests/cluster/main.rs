//! Tests of real in-process clusters: fault injection, metrics and task supervision.

mod compat;
mod faults;
mod historical_bugs;
mod journal;
mod metrics;
mod node_threads;
mod supervision;

// Shared with the tests of the binary, which use the rest of these modules.
#[allow(dead_code)]
#[path = "../../../cli/tests/support/load.rs"]
mod load;
#[allow(dead_code)]
#[path = "../../../cli/tests/support/permit.rs"]
mod permit;
