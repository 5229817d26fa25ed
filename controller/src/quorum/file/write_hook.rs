//! Lets fault injection delay or fail the writes of a [`FileQuorumStorage`].

use std::sync::Arc;
use std::{fmt, io};

use super::{FileQuorumStorage, io_error};
use crate::quorum::QuorumError;

/// Called before each write of log entries, a vote or a snapshot. It may block, and its error fails
/// the write. The default does nothing.
#[derive(Clone, Default)]
pub struct WriteHook(Option<Arc<dyn Fn() -> io::Result<()> + Send + Sync>>);

impl WriteHook {
    /// Wraps `hook`.
    pub fn new(hook: impl Fn() -> io::Result<()> + Send + Sync + 'static) -> Self {
        Self(Some(Arc::new(hook)))
    }
}

impl fmt::Debug for WriteHook {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("WriteHook").field(&self.0.is_some()).finish()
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
        self.write_hook.0.as_ref().map_or(Ok(()), |hook| hook().map_err(io_error(&self.dir)))
    }
}
