//! What a log does where no file can be opened, because the process or the machine has as many open as it may
//! (EMFILE, ENFILE). That says nothing of the disk, so the log directory stays in use (C08), and nothing may
//! be lost by it:
//!
//! | what | then |
//! |---|---|
//! | an append, a roll, a flush, a look-up | does nothing, and can be asked for again |
//! | an entry of an index | is left to the next batch |
//! | an epoch dropped at the log start | is gone; the file is written before the next batch |
//! | a truncation, a cleaned segment on its way in | may have stopped half way: the log is interrupted |
//!
//! What stopped half way looks on disk as after a kill at that point, and opening a log puts that right. So an
//! interrupted log refuses everything until it was opened anew in its place, by [`Log::mend`].

use std::io;

use replication::time::Now;

use super::{Log, OpenLog};
use crate::disk::Disk;
use crate::error::{IoContext, Result};

impl<D: Disk> Log<D> {
    /// Whether a change stopped half way; [`Log::mend`] comes next.
    pub fn is_interrupted(&self) -> bool {
        self.interrupted
    }

    /// Opens an interrupted log anew from its files. Its end may lie lower afterwards, as that of a follower
    /// whose truncation was interrupted.
    ///
    /// # Errors
    /// A storage failure; when there is still no descriptor the log stays interrupted.
    pub fn mend(&mut self, now: Now) -> Result<()> {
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
        let mut mended = Log::open(open, now)?;
        // Flushes and cleanings begun before are not believed.
        mended.truncations = self.truncations + 1;
        mended.swaps = self.swaps;
        mended.unflushed_since = Some(now.monotonic);
        *self = mended.cast();
        Ok(())
    }

    /// Refuses what is asked of an interrupted log, as if there still were no descriptor.
    pub(super) fn check_whole(&self) -> Result<()> {
        if self.interrupted {
            let error = io::Error::from_raw_os_error(crate::error::EMFILE);
            return Err(error).at("use the files in", &self.dir);
        }
        Ok(())
    }

    /// Runs a change of several files, which must be done whole or mended.
    pub(super) fn all_or_mend<T>(
        &mut self,
        change: impl FnOnce(&mut Self) -> Result<T>,
    ) -> Result<T> {
        self.check_whole()?;
        let changed = change(self);
        self.interrupted = matches!(&changed, Err(error) if error.is_out_of_descriptors());
        changed
    }

    /// Writes the leader epochs, now or before the next batch.
    pub(super) fn note_epochs(&mut self) -> Result<()> {
        match self.write_epochs() {
            Err(error) if error.is_out_of_descriptors() => Ok(()),
            written => written,
        }
    }
}
