//! Log divergence and truncation.

pub(super) mod behind_log_start;
pub(super) mod below_high_watermark;
pub(super) mod divergence_detection;
pub(super) mod diverging_response;
pub(super) mod epoch_mismatch;
pub(super) mod missed_epochs;
pub(super) mod power_loss;
pub(super) mod restart_keeps_log;
pub(super) mod several_divergent_epochs;
pub(super) mod stale_fetch_response;
pub(super) mod unknown_epoch;
