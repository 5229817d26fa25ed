//! High watermark propagation and acknowledgements.

pub(super) mod acks_all_errors;
pub(super) mod below_min_isr;
pub(super) mod monotonic_offsets;
pub(super) mod propagation;
pub(super) mod stale_checkpoint;
