//! The operations in the fetch purgatory: fetches, and the share fetches of the layer above. Both wait
//! under the same key for a change to a log, so share groups add no work to an append.

use std::fmt;

use replication::purgatory::{DelayedOperation, Trigger};
use replication::trace::FetchCompletion;

use super::delayed::{DelayedFetch, FetchKey};

/// A share fetch that is waiting for records.
pub(crate) trait DelayedShareFetch: Send {
    /// See [`DelayedOperation::is_satisfied`].
    fn is_satisfied(&self, trigger: Trigger<'_, FetchKey>) -> bool;

    /// Called with no lock held, once the fetch has left the purgatory. `forced` is the reason if its
    /// condition was not satisfied.
    fn complete(self: Box<Self>, forced: Option<FetchCompletion>);
}

pub(crate) enum WaitingFetch {
    Fetch(DelayedFetch),
    Share { sequence: u64, fetch: Box<dyn DelayedShareFetch> },
}

impl WaitingFetch {
    /// Orders the fetches that one change completes.
    pub(super) fn sequence(&self) -> u64 {
        match self {
            WaitingFetch::Fetch(fetch) => fetch.sequence,
            WaitingFetch::Share { sequence, .. } => *sequence,
        }
    }

    /// The fetch, unless it is a share fetch.
    pub(crate) fn as_fetch(&self) -> Option<&DelayedFetch> {
        match self {
            WaitingFetch::Fetch(fetch) => Some(fetch),
            WaitingFetch::Share { .. } => None,
        }
    }
}

impl fmt::Debug for WaitingFetch {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            WaitingFetch::Fetch(fetch) => fetch.fmt(f),
            WaitingFetch::Share { .. } => f.write_str("DelayedShareFetch"),
        }
    }
}

impl DelayedOperation for WaitingFetch {
    type Key = FetchKey;

    fn is_satisfied(&self, trigger: Trigger<'_, FetchKey>) -> bool {
        match self {
            WaitingFetch::Fetch(fetch) => fetch.is_satisfied(),
            WaitingFetch::Share { fetch, .. } => fetch.is_satisfied(trigger),
        }
    }
}
