//! Handling of file descriptor exhaustion (EMFILE, ENFILE). It is not a disk failure, so the log
//! directory stays online (C08) and no data may be lost.
//!
//! | operation | effect |
//! |---|---|
//! | append, roll, flush, lookup | none; it can be retried |
//! | adding an index entry | deferred to the next batch |
//! | dropping an epoch at the log start | applied in memory and checkpointed before the next batch |
//! | truncation, segment swap | may stop partway, leaving the log interrupted |
//!
//! A partial change looks the same on disk as a process kill, which recovery already handles. An
//! interrupted log therefore rejects operations until [`Log::repair`] reopens it.

use std::io;

use replication::time::Now;

use super::{Log, OpenLog};
use crate::disk::Disk;
use crate::error::{IoContext, Result};

impl<D: Disk> Log<D> {
    /// Whether a multi-file change stopped partway, so that the log needs [`Log::repair`].
    pub fn is_interrupted(&self) -> bool {
        self.interrupted
    }

    /// Reopens and recovers an interrupted log. The log end offset may decrease, for example after
    /// an interrupted truncation.
    ///
    /// # Errors
    /// Returns an error on storage failure. If descriptors are still exhausted, the log stays
    /// interrupted.
    pub fn repair(&mut self, now: Now) -> Result<()> {
        let disk = self.disk.clone();
        let open = OpenLog {
            disk: &disk,
            dir: self.dir.clone(),
            topic_partition: self.topic_partition.clone(),
            config: self.config.clone(),
            log_start_offset: self.log_start_offset,
            recovery_point: self.recovery_point,
            high_watermark: self.high_watermark,
            cleaner_offset: self.cleaner_offset,
            clean_shutdown: false,
        };
        let mut repaired = Log::open(open, now)?;
        // Invalidate any flush or cleaning in progress.
        repaired.truncations = self.truncations + 1;
        repaired.swaps = self.swaps;
        repaired.unflushed_since = Some(now.monotonic);
        *self = repaired.cast();
        Ok(())
    }

    /// Fails with EMFILE if the log is interrupted.
    pub(super) fn check_not_interrupted(&self) -> Result<()> {
        if self.interrupted {
            let error = io::Error::from_raw_os_error(crate::error::EMFILE);
            return Err(error).at("access interrupted log", &self.dir);
        }
        Ok(())
    }

    /// Runs a multi-file change and marks the log interrupted if it runs out of descriptors.
    pub(super) fn run_interruptible<T>(
        &mut self,
        change: impl FnOnce(&mut Self) -> Result<T>,
    ) -> Result<T> {
        self.check_not_interrupted()?;
        let changed = change(self);
        self.interrupted = matches!(&changed, Err(error) if error.is_out_of_descriptors());
        changed
    }

    /// Writes the leader epoch checkpoint. If descriptors are exhausted, the next append writes it.
    pub(super) fn write_or_defer_epochs(&mut self) -> Result<()> {
        match self.write_epochs() {
            Err(error) if error.is_out_of_descriptors() => Ok(()),
            written => written,
        }
    }
}
