//! Tests of the replica manager together with its log manager.

mod batching;
mod checkpoints;
mod cleaner;
mod creation;
mod descriptors;
mod dir_failures;
mod letter_case;
mod min_isr;
mod slow_disk;
mod throttle;
pub(crate) mod tiering;
