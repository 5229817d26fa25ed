//! Lets the host delay or fail the writes of a [`FileQuorumStorage`], and skip its syncs.

use std::fs::File;
use std::sync::Arc;
use std::{fmt, io};

use super::{FileQuorumStorage, io_error};
use crate::quorum::QuorumError;

/// Called before each write of log entries, a vote or a snapshot. It may block, and its error fails
/// the write. The default does nothing.
#[derive(Clone, Default)]
pub struct WriteHook {
    before_write: Option<Arc<dyn Fn() -> io::Result<()> + Send + Sync>>,
    skips_syncs: bool,
}

impl WriteHook {
    /// Wraps `hook`.
    pub fn new(hook: impl Fn() -> io::Result<()> + Send + Sync + 'static) -> Self {
        Self { before_write: Some(Arc::new(hook)), skips_syncs: false }
    }

    /// Leaves out the storage's syncs, for data that is deleted when its cluster stops.
    #[must_use]
    pub fn without_syncs(self) -> Self {
        Self { skips_syncs: true, ..self }
    }

    /// Calls `sync` on `file`, unless syncs are skipped.
    pub(super) fn sync(&self, file: &File, sync: fn(&File) -> io::Result<()>) -> io::Result<()> {
        if self.skips_syncs { Ok(()) } else { sync(file) }
    }
}

impl fmt::Debug for WriteHook {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("WriteHook").field(&self.before_write.is_some()).finish()
    }
}

// Keeps the auto traits of `FileQuorumStorage`. A panic in the hook leaves the storage unchanged.
impl std::panic::UnwindSafe for WriteHook {}
impl std::panic::RefUnwindSafe for WriteHook {}

impl FileQuorumStorage {
    pub(crate) fn with_write_hook(self, write_hook: WriteHook) -> Self {
        Self { write_hook, ..self }
    }

    pub(super) fn before_write(&self) -> Result<(), QuorumError> {
        self.write_hook
            .before_write
            .as_ref()
            .map_or(Ok(()), |hook| hook().map_err(io_error(&self.dir)))
    }
}
