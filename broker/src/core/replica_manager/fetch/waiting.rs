//! The operations in the fetch purgatory: fetches, the share fetches of the layer above, and lookups in
//! the remote tier. All wait under the same key for a change to a log, so share groups add no
//! work to an append.

use std::fmt;

use replication::purgatory::{DelayedOperation, Trigger};
use replication::trace::FetchCompletion;

use super::delayed::{DelayedFetch, FetchKey};

/// A share fetch that is waiting for records, or a lookup that is waiting for the tier.
pub(crate) trait DelayedRead: Send {
    /// See [`DelayedOperation::is_satisfied`].
    fn is_satisfied(&self, trigger: Trigger<'_, FetchKey>) -> bool;

    /// Called with no lock held, once the fetch has left the purgatory. `forced` is the reason if its
    /// condition was not satisfied.
    fn complete(self: Box<Self>, forced: Option<FetchCompletion>);
}

pub(crate) enum WaitingFetch {
    Fetch(DelayedFetch),
    Other { sequence: u64, fetch: Box<dyn DelayedRead> },
}

impl WaitingFetch {
    /// Orders the fetches that one change completes.
    pub(super) fn sequence(&self) -> u64 {
        match self {
            WaitingFetch::Fetch(fetch) => fetch.sequence,
            WaitingFetch::Other { sequence, .. } => *sequence,
        }
    }

    /// The fetch, unless it is another kind of read.
    pub(crate) fn as_fetch(&self) -> Option<&DelayedFetch> {
        match self {
            WaitingFetch::Fetch(fetch) => Some(fetch),
            WaitingFetch::Other { .. } => None,
        }
    }
}

impl fmt::Debug for WaitingFetch {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            WaitingFetch::Fetch(fetch) => fetch.fmt(f),
            WaitingFetch::Other { .. } => f.write_str("DelayedRead"),
        }
    }
}

impl DelayedOperation for WaitingFetch {
    type Key = FetchKey;

    fn is_satisfied(&self, trigger: Trigger<'_, FetchKey>) -> bool {
        match self {
            WaitingFetch::Fetch(fetch) => fetch.is_satisfied(),
            WaitingFetch::Other { fetch, .. } => fetch.is_satisfied(trigger),
        }
    }
}
