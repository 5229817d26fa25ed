//! Tests of real in-process clusters: fault injection and metrics.

mod faults;
mod metrics;
