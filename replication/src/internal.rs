//! Items that only Highwater's other crates use. They carry no compatibility promise.

pub use crate::log_copy::{CompactionReport, CopyProgress, CopySource, Reusable, unseen_replica};
