//! `fsync` latency. There is one histogram per process, since its nodes share the disk.

use std::sync::LazyLock;
use std::time::Duration;

use crate::counting::{Histogram, Snapshot};

static SYNCS: LazyLock<Histogram> = LazyLock::new(Histogram::default);

/// Records the duration of one `fsync`.
pub fn record(took: Duration) {
    SYNCS.record(took.as_micros() as u64);
}

/// All syncs so far, in microseconds.
pub(super) fn snapshot() -> Snapshot {
    let mut snapshot = Snapshot::default();
    SYNCS.add_to(&mut snapshot);
    snapshot
}
