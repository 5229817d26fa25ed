//! Rereads one segment of an open log, and compares it with what the log has written (D03).
//!
//! The files are opened by name, so that one that was deleted or replaced is noticed while the log
//! still has it open. The reading needs no lock on the log.

use std::io;
use std::path::PathBuf;
use std::sync::{Arc, Weak};

use protocol::Offset;
use replication::time::Now;

use super::Log;
use crate::disk::{Disk, DiskFile, OpenMode};
use crate::dyn_disk::{DynDisk, DynFile};
use crate::error::{IoContext, Result};
use crate::file_sync::Checksum;
use crate::files;
use crate::manifest::{Manifest, SegmentEntry};
use crate::scan::BatchScan;
use crate::validation::Sum;

/// The check of one segment, as it was when the check began.
#[derive(Debug)]
pub struct Scrub {
    disk: DynDisk,
    path: PathBuf,
    version: Weak<()>,
    expected: SegmentEntry,
    sum: Sum,
    /// One corrupt read must not condemn an intact file.
    has_failed_once: bool,
}

/// The result of a [`Scrub`].
#[derive(Debug, PartialEq, Eq)]
pub enum Verdict {
    /// The files are as they were written.
    Intact,
    /// The batches are, but an index is not.
    WrongIndex,
    /// The batches are not, for this reason.
    Damaged(String),
}

impl Scrub {
    /// Begins to check the first segment that starts at or above `offset` and is not known to be damaged.
    pub fn begin(log: &Log, offset: Offset) -> Option<Scrub> {
        let from = log.segments.partition_point(|segment| segment.base_offset() < offset);
        let segment = log.segments[from..].iter().find(|segment| {
            segment.size_bytes() > 0
                && !segment.is_damaged()
                && segment.next_offset() > log.log_start_offset
        })?;
        (log.manifest.is_enabled && !log.interrupted).then(|| Scrub {
            disk: log.disk.clone(),
            path: segment.path(files::LOG),
            version: Arc::downgrade(&segment.version),
            expected: segment.entry(),
            sum: Sum::default(),
            has_failed_once: false,
        })
    }

    /// The offset from which to look for the next segment.
    pub fn next_offset(&self) -> Offset {
        self.expected.base_offset.next()
    }

    /// Reads about `budget_bytes`, and reduces it by that. Returns `None` if there is more to read.
    ///
    /// # Errors
    /// Returns an error on storage failure.
    pub fn step(&mut self, budget_bytes: &mut u64) -> Result<Option<Verdict>> {
        let before = self.sum.position;
        let verdict = self.read(before.saturating_add(*budget_bytes)).at("read", &self.path)?;
        *budget_bytes = budget_bytes.saturating_sub(self.sum.position - before);
        if matches!(verdict, Some(Verdict::Damaged(_))) && !self.has_failed_once {
            (self.sum, self.has_failed_once) = (Sum::default(), true);
            return Ok(None);
        }
        Ok(verdict)
    }

    fn read(&mut self, limit: u64) -> io::Result<Option<Verdict>> {
        let damaged = |problem: &str| Ok(Some(Verdict::Damaged(problem.to_owned())));
        let Some(file) = self.open(files::LOG)? else { return damaged("the file is missing") };
        let SegmentEntry { size_bytes, checksum, indexes, .. } = self.expected;
        let scan = BatchScan::new(&file, self.sum.position, size_bytes).tolerating_inverted_crcs();
        if let Err(problem) = self.sum.extend(scan, limit)? {
            return damaged(&problem);
        } else if self.sum.position < size_bytes {
            return Ok(None);
        } else if self.sum.checksum != checksum {
            return damaged("the batches do not have the checksum that they were written with");
        }
        let extensions = [files::INDEX, files::TIME_INDEX, files::TXN_INDEX];
        for (extension, expected) in extensions.into_iter().zip(indexes).filter(|(_, of)| of.0 > 0)
        {
            let mut bytes = self.open(extension)?.map_or(Ok(Vec::new()), |file| file.read_all())?;
            // The active segment's indexes may have grown.
            bytes.truncate(expected.0 as usize);
            if Checksum::of(&bytes).summary() != expected {
                return Ok(Some(Verdict::WrongIndex));
            }
        }
        Ok(Some(Verdict::Intact))
    }

    fn open(&self, extension: &str) -> io::Result<Option<DynFile>> {
        match self.disk.open(&self.path.with_extension(extension), OpenMode::Read) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => {
                // Without the partition directory, the disk has failed (C08).
                let has_dir = self.path.parent().map_or(Ok(false), |dir| self.disk.exists(dir))?;
                if has_dir { Ok(None) } else { Err(error) }
            }
            opened => opened.map(Some),
        }
    }

    /// Whether the segment still has the files that are being read.
    pub fn is_current(&self, log: &Log) -> bool {
        let segment = &log.segments[log.segment_at(self.expected.base_offset)];
        !log.interrupted
            && segment.has_version(&self.version)
            && segment.path(files::LOG) == self.path
    }

    /// Rebuilds the indexes, or marks the segment as damaged. The scrub must be current.
    ///
    /// # Errors
    /// Returns an error on storage failure.
    pub fn apply(&self, verdict: &Verdict, log: &mut Log, now: Now) -> Result<()> {
        let at = log.segment_at(self.expected.base_offset);
        let problem = match verdict {
            Verdict::Intact => return Ok(()),
            Verdict::WrongIndex if log.segments[at].is_valid()? => {
                tracing::warn!(path = %self.path.display(), "rebuilding the indexes of a segment");
                return log.run_interruptible(|log| log.rebuild_indexes(at, now));
            }
            Verdict::WrongIndex => "a batch is invalid",
            Verdict::Damaged(problem) => problem,
        };
        if at + 1 == log.segments.len() {
            log.roll(now)?;
        }
        log.mark_damaged(at, log.segments[at].entry(), problem);
        Ok(())
    }
}

impl Log {
    fn rebuild_indexes(&mut self, at: usize, now: Now) -> Result<()> {
        let end = self.segments[at].next_offset();
        // A flush in progress would read the old entries back.
        self.segments[at].version = Arc::default();
        self.truncations += 1;
        self.dir_version += 1;
        self.rebuild_segment(at, &mut None, |_, _, _| {}, now)?;
        self.segments[at].set_next_offset(end);
        if at + 1 < self.segments.len() { self.segments[at].seal() } else { Ok(()) }
    }
}

/// Makes the next flush write the manifest if its file is damaged. Returns whether it is.
///
/// # Errors
/// Returns an error on storage failure.
pub fn scrub_manifest(log: &mut Log) -> Result<bool> {
    if let Some(version) = log.manifest.durable_version().filter(|_| !log.interrupted)
        && Manifest::read(&log.disk, &log.dir, version)?.is_none()
    {
        tracing::warn!(dir = %log.dir.display(), "the manifest is damaged; writing it again");
        log.manifest.forget_file();
        return Ok(true);
    }
    Ok(false)
}
