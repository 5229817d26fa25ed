//! Log divergence and truncation.

pub(super) mod epoch_mismatch;
