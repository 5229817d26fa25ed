//! Tests of the replica manager together with its log manager.

mod cleaner;
mod descriptors;
mod dir_failures;
mod slow_disk;
mod throttle;
