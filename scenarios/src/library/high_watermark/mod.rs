//! High watermark propagation and acknowledgements.

pub(super) mod acks_all_errors;
