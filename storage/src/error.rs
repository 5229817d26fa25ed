//! Log errors. A disk failure takes the log directory offline (C08), whereas an invalid request or
//! bad data from a peer fails only one partition's operation.

use std::io;
use std::path::{Path, PathBuf};

use protocol::{LeaderEpoch, Offset};

/// Result of the operations on one log.
pub type Result<T, E = LogError> = std::result::Result<T, E>;

/// An error from a log operation.
#[derive(Debug, thiserror::Error)]
pub enum LogError {
    /// An I/O error (`KAFKA_STORAGE_ERROR`). The log is unusable and its log directory must go
    /// offline (C08). The exceptions are file descriptor exhaustion
    /// ([`LogError::is_out_of_descriptors`]) and a read of a segment file that was deleted from
    /// outside. The disk is then healthy, and the operation can be retried.
    #[error("{action} {path}: {source}")]
    Storage {
        /// The file or directory being accessed.
        path: PathBuf,
        /// The failed operation, as a verb.
        action: &'static str,
        /// The underlying error.
        source: io::Error,
    },
    /// A file is corrupt. Handled like [`LogError::Storage`].
    #[error("{path} is corrupt at byte {position}: {reason}")]
    CorruptFile {
        /// The damaged file.
        path: PathBuf,
        /// The byte position of the corruption.
        position: u64,
        /// A description of the corruption.
        reason: String,
    },
    /// The offset lies outside `[log_start_offset, log_end_offset]` (OFFSET_OUT_OF_RANGE).
    #[error("offset {requested} is outside [{log_start_offset}, {log_end_offset}]")]
    OffsetOutOfRange {
        /// The requested offset.
        requested: Offset,
        /// First offset that may be read.
        log_start_offset: Offset,
        /// End of the log, exclusive.
        log_end_offset: Offset,
    },
    /// A batch to append is malformed (`CORRUPT_MESSAGE`).
    #[error("corrupt batch: {0}")]
    CorruptBatch(String),
    /// A batch is well formed but not acceptable (`INVALID_RECORD`).
    #[error("invalid record: {0}")]
    InvalidRecord(String),
    /// A batch larger than `max.message.bytes` (MESSAGE_TOO_LARGE).
    #[error("batch of {size_bytes} bytes exceeds the limit of {limit_bytes}")]
    BatchTooLarge {
        /// Size of the batch in bytes.
        size_bytes: usize,
        /// The limit in bytes.
        limit_bytes: usize,
    },
    /// The batches of one append exceed a whole segment (RECORD_LIST_TOO_LARGE).
    #[error("append of {size_bytes} bytes exceeds the segment size of {limit_bytes}")]
    AppendTooLarge {
        /// Size of the append in bytes.
        size_bytes: usize,
        /// `segment.bytes`.
        limit_bytes: usize,
    },
    /// A follower received batches that overlap its log.
    #[error("batch [{first}, {last}] does not continue a log that ends at {log_end_offset}")]
    UnexpectedAppendOffset {
        /// Base offset of the first offending batch.
        first: Offset,
        /// Last offset of that batch.
        last: Offset,
        /// End of the log, exclusive.
        log_end_offset: Offset,
    },
    /// The producer's id, epoch or sequence does not allow the append.
    #[error(transparent)]
    Producer(#[from] replication::producer_state::ProducerStateError),
    /// A leader may only write with its own epoch, never an older one.
    #[error("leader epoch {given} is older than the log's latest epoch {latest}")]
    StaleLeaderEpoch {
        /// The epoch of the append.
        given: LeaderEpoch,
        /// The newest epoch of the log.
        latest: LeaderEpoch,
    },
}

impl LogError {
    /// Whether the directory must be taken offline (C08).
    pub fn is_storage_failure(&self) -> bool {
        self.is_file_error() && !self.is_out_of_descriptors() && self.missing_file().is_none()
    }

    /// Whether the cause is a storage failure, file descriptor exhaustion or a missing segment file,
    /// rather than the request.
    pub fn is_file_error(&self) -> bool {
        matches!(self, LogError::Storage { .. } | LogError::CorruptFile { .. })
    }

    /// Whether the process (EMFILE) or system (ENFILE) ran out of file descriptors. The log remains
    /// usable unless [`Log::is_interrupted`](crate::Log::is_interrupted) reports that it needs
    /// repair.
    pub fn is_out_of_descriptors(&self) -> bool {
        matches!(self, LogError::Storage { source, .. } if is_out_of_descriptors(source))
    }

    /// Whether the contents or the absence of one file can be the cause, rather than the disk.
    pub(crate) fn may_be_damage(&self) -> bool {
        use io::ErrorKind::{InvalidData, UnexpectedEof};
        match self {
            LogError::Storage { source, .. } => {
                matches!(source.kind(), InvalidData | UnexpectedEof)
                    || MissingFile::is_cause_of(source)
            }
            other => matches!(other, LogError::CorruptFile { .. }),
        }
    }

    pub(crate) fn missing_file(&self) -> Option<&Path> {
        match self {
            LogError::Storage { path, source, .. } if MissingFile::is_cause_of(source) => {
                Some(path)
            }
            _ => None,
        }
    }

    /// Makes a missing file a storage failure, because it has stopped a change partway.
    pub(crate) fn escalate(mut self) -> Self {
        if let LogError::Storage { source, .. } = &mut self
            && MissingFile::is_cause_of(source)
        {
            *source = source.kind().into();
        }
        self
    }
}

/// A segment file is gone while its partition directory exists, so the disk has not failed.
#[derive(Debug, thiserror::Error)]
#[error("the file has been deleted")]
pub(crate) struct MissingFile;

impl MissingFile {
    pub(crate) fn is_cause_of(error: &io::Error) -> bool {
        error.get_ref().is_some_and(|cause| cause.is::<Self>())
    }
}

// The same on Linux and macOS. Spelled out because the simulator also injects these errors on
// targets that have no libc.
pub(crate) const EMFILE: i32 = 24;
const ENFILE: i32 = 23;

#[cfg(feature = "host")]
const _: () = assert!(
    EMFILE == rustix::io::Errno::MFILE.raw_os_error()
        && ENFILE == rustix::io::Errno::NFILE.raw_os_error()
);

/// Whether `error` is EMFILE or ENFILE.
pub fn is_out_of_descriptors(error: &io::Error) -> bool {
    matches!(error.raw_os_error(), Some(EMFILE | ENFILE))
}

/// Adds the path and the action to an `io::Error`.
pub(crate) trait IoContext<T> {
    fn at(self, action: &'static str, path: &Path) -> Result<T>;
}

impl<T> IoContext<T> for io::Result<T> {
    fn at(self, action: &'static str, path: &Path) -> Result<T> {
        self.map_err(|source| LogError::Storage { path: path.to_path_buf(), action, source })
    }
}
