//! Why the remote tier cannot serve a read, or a partition cannot make progress (R08).

use std::path::PathBuf;

use protocol::{LeaderEpoch, Offset};

use crate::error::LogError;

/// A failure of tiered storage. Each message gives the remedy, if there is one.
#[derive(Debug, thiserror::Error)]
#[allow(missing_docs)]
pub enum RemoteError {
    #[error("the remote tier is unavailable (injected fault)")]
    Injected,
    #[error(
        "{0} is missing; bring the tier back, or create this path to continue without the old records"
    )]
    Unavailable(PathBuf),
    #[error("a leader has deleted the records below offset {0}")]
    DeletedBelow(Offset),
    #[error(
        "the tier has no segment of this log for the offsets [{0}, {1}); restore it, or delete \
         the records below {1}"
    )]
    Missing(Offset, Offset),
    #[error("{0}; restore the remote segment, or delete its records")]
    Damaged(LogError),
    #[error("{0}; restore the remote segment, or delete its records")]
    Unreadable(String),
    #[error("{0} has other records than this log; move it out of the tier")]
    Different(PathBuf),
    #[error(
        "the leader epochs below offset {0} are lost, and the tier does not show them; wipe this \
         replica if another is intact, or delete those records"
    )]
    UnknownEpochs(Offset),
    #[error("the leader of epoch {0} has claimed the partition's directory in the tier")]
    Fenced(LeaderEpoch),
    #[error(
        "no controller has recorded that this broker uses the tier; it needs version 0.5.0 or later"
    )]
    Unregistered,
    #[error(transparent)]
    Log(#[from] LogError),
}

impl RemoteError {
    /// The `reason` label of the metric.
    pub fn reason(&self) -> &'static str {
        match self {
            Self::Injected | Self::Unavailable(_) => "unavailable",
            Self::DeletedBelow(_) | Self::Missing(..) => "missing-segment",
            Self::Damaged(_) | Self::Unreadable(_) => "damaged-segment",
            Self::Different(_) => "different-records",
            Self::UnknownEpochs(_) => "unknown-epochs",
            Self::Fenced(_) => "fenced",
            Self::Unregistered => "unregistered",
            Self::Log(_) => "storage-error",
        }
    }
}
