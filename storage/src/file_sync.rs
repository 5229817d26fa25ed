//! Syncs a segment's file, which may have been closed since it was written.
//!
//! Linux records a failed writeback in the inode. Once no descriptor is open, it can drop the inode
//! and its pages, and a later sync succeeds. Either the sync reports the error, then, or a read
//! returns what is really on the disk. So whatever was closed unsynced is read back after the sync.

use std::io;
use std::ops::Range;
use std::path::PathBuf;
use std::sync::Weak;

use protocol::Offset;

use crate::disk::{Disk, DiskFile, OpenMode};
use crate::dyn_disk::{DynDisk, DynFile};
use crate::error::{IoContext, Result};
use crate::file_cache::CachedFile;
use crate::scan::{BatchScan, Step};

const READ_BYTES: u64 = 256 << 10;

/// The CRC of consecutive writes to a file.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub(crate) struct Checksum {
    positions: Range<u64>,
    crc: u32,
}

impl Checksum {
    /// The checksum of a file that starts with `bytes`.
    pub(crate) fn of(bytes: &[u8]) -> Self {
        Self { positions: 0..bytes.len() as u64, crc: crc32c::crc32c(bytes) }
    }

    /// An empty checksum for the writes from `position` on.
    pub(crate) fn starting_at(position: u64) -> Self {
        Self { positions: position..position, crc: 0 }
    }

    /// The end position and the CRC.
    pub(crate) fn summary(&self) -> (u64, u32) {
        (self.positions.end, self.crc)
    }

    pub(crate) fn append(&mut self, bytes: &[u8]) {
        self.positions.end += bytes.len() as u64;
        self.crc = crc32c::crc32c_append(self.crc, bytes);
    }

    /// Fails unless `file`, which has just been synced, holds these writes.
    pub(crate) fn verify(&self, file: &DynFile) -> io::Result<()> {
        let Range { start, end } = self.positions;
        let (mut found, mut buffer) = (Self::starting_at(start), Vec::new());
        for position in (start..end).step_by(READ_BYTES as usize) {
            buffer.resize((end - position).min(READ_BYTES) as usize, 0);
            let read = file.read_at(&mut buffer, position)?;
            found.append(&buffer[..read]);
        }
        if found == *self { Ok(()) } else { Err(lost_write(start, "checksum mismatch")) }
    }
}

/// The batches at the end of a log file that are not durable yet.
#[derive(Clone, Debug, Default)]
pub(crate) struct Unsynced {
    /// The position of the first one, or the size of the file if there is none.
    pub(crate) position: u64,
    /// No batch from `position` on has a lower offset.
    pub(crate) offset: Offset,
    /// A descriptor that was open before the first one was written.
    pub(crate) witness: Weak<DynFile>,
}

impl Unsynced {
    /// Whether a sync of `file` reports every error in writing these batches.
    pub(crate) fn is_witnessed_by(&self, file: &DynFile) -> bool {
        std::ptr::eq(self.witness.as_ptr(), file)
    }
}

/// What was written to a file.
#[derive(Debug)]
pub(crate) enum Written {
    /// Batches, which have their own checksums. `next` is what stays unsynced after them.
    Batches { file: CachedFile, first: Unsynced, next: Unsynced },
    /// Index entries, or nothing that needs a check.
    Bytes(Checksum),
}

/// The planned sync of one file. It holds no descriptor, so a flush can span any number of files.
#[derive(Debug)]
pub(crate) struct FileSync {
    pub(crate) base_offset: Offset,
    /// See [`Segment::version`](crate::segment::Segment::version).
    pub(crate) version: Weak<()>,
    pub(crate) path: PathBuf,
    pub(crate) written: Written,
}

impl FileSync {
    pub(crate) fn run(&self, disk: &DynDisk) -> Result<()> {
        let open = match &self.written {
            Written::Batches { file, first, .. } => {
                // A clone does not count as a reader, for which a truncation would copy the file.
                file.if_open().map(|file| (DynFile::clone(&file), first.is_witnessed_by(&file)))
            }
            Written::Bytes(_) => None,
        };
        let reopen = || disk.open(&self.path, OpenMode::ReadWrite).map(|file| (file, false));
        let (file, is_witnessed) = match open.map_or_else(reopen, Ok) {
            // The segment was deleted after the flush began.
            Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(()),
            opened => opened.at("sync", &self.path)?,
        };
        file.sync_data().at("sync", &self.path)?;
        if is_witnessed || !disk.reads_back() {
            return Ok(());
        }
        let verified = match &self.written {
            Written::Batches { first, next, .. } => verify_batches(&file, first, next),
            Written::Bytes(checksum) => checksum.verify(&file),
        };
        // A truncated or deleted segment differs from the plan, and no flush of it completes.
        if self.version.strong_count() == 0 { Ok(()) } else { verified.at("sync", &self.path) }
    }
}

fn verify_batches(file: &DynFile, first: &Unsynced, next: &Unsynced) -> io::Result<()> {
    let mut scan = BatchScan::new(file, first.position, next.position);
    let mut offset = first.offset;
    loop {
        match scan.next()? {
            // The CRC does not cover the base offset.
            Step::Batch(position, batch) if batch.base_offset() < offset => {
                return Err(lost_write(position, "base offset out of order"));
            }
            Step::Batch(_, batch) => offset = batch.next_offset(),
            Step::Invalid(position, reason) => return Err(lost_write(position, &reason)),
            Step::End => return Ok(()),
        }
    }
}

fn lost_write(position: u64, reason: &str) -> io::Error {
    io::Error::other(format!("the disk lost a write at or after byte {position}: {reason}"))
}
