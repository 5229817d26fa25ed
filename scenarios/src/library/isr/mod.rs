//! ISR expansion and shrinking.

pub(super) mod alter_partition_errors;
pub(super) mod stale_broker_epoch;
