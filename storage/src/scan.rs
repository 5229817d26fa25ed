//! Sequential scans of a log file. [`HeaderScan`] reads headers in small chunks, for lookups.
//! [`BatchScan`] reads and validates whole batches, for recovery and cleaning.

use std::io;
use std::ops::Deref;
use std::path::PathBuf;

use protocol::records::{BATCH_HEADER_BYTES, BatchError, BatchHeader, BatchView};

use crate::disk::DiskFile;
use crate::error::LogError;

/// One read covers several small batches, or the header of one large batch.
const HEADER_CHUNK_BYTES: usize = 1024;
const BATCH_CHUNK_BYTES: usize = 256 * 1024;

/// The next item of a scan.
#[derive(Debug)]
pub(crate) enum Step<T> {
    /// A batch that starts at `position`.
    Batch(u64, T),
    /// The end, at a batch boundary.
    End,
    /// The position of an invalid or incomplete batch, and the reason.
    Invalid(u64, String),
}

/// Iterates over batch headers up to `end`, the end of the valid bytes.
#[derive(Debug)]
pub(crate) struct HeaderScan<F> {
    file: F,
    position: u64,
    end: u64,
    chunk: Vec<u8>,
    chunk_start: u64,
}

impl<F: Deref<Target: DiskFile>> HeaderScan<F> {
    pub(crate) fn new(file: F, position: u64, end: u64) -> Self {
        Self { file, position, end, chunk: Vec::new(), chunk_start: position }
    }

    /// The next header in already validated data, where an invalid batch means corruption.
    pub(crate) fn next_valid(
        &mut self,
        path: impl FnOnce() -> PathBuf,
    ) -> Result<Option<(u64, BatchHeader)>, LogError> {
        match self.next() {
            Ok(Step::Batch(position, header)) => Ok(Some((position, header))),
            Ok(Step::End) => Ok(None),
            Ok(Step::Invalid(position, reason)) => {
                Err(LogError::CorruptFile { path: path(), position, reason })
            }
            Err(source) => Err(LogError::Storage { path: path(), action: "read", source }),
        }
    }

    pub(crate) fn next(&mut self) -> io::Result<Step<BatchHeader>> {
        let position = self.position;
        if position >= self.end {
            return Ok(Step::End);
        }
        if self.end - position < BATCH_HEADER_BYTES as u64 {
            return Ok(Step::Invalid(position, "incomplete batch header".into()));
        }
        let chunk_end = self.chunk_start + self.chunk.len() as u64;
        if position < self.chunk_start || position + BATCH_HEADER_BYTES as u64 > chunk_end {
            let len = (self.end - position).min(HEADER_CHUNK_BYTES as u64) as usize;
            self.chunk.resize(len, 0);
            let read = self.file.read_at(&mut self.chunk, position)?;
            self.chunk.truncate(read);
            self.chunk_start = position;
        }
        let at = (position - self.chunk_start) as usize;
        let parsed = BatchHeader::parse(&self.chunk[at..])
            .and_then(|header| header.check_counts().map(|()| header));
        match parsed {
            Err(error) => Ok(Step::Invalid(position, error.to_string())),
            Ok(header) => {
                let next = position + header.size_in_bytes() as u64;
                if next > self.end {
                    return Ok(Step::Invalid(position, "incomplete batch".into()));
                }
                self.position = next;
                Ok(Step::Batch(position, header))
            }
        }
    }
}

/// Iterates over whole batches up to `end`, validating each CRC.
#[derive(Debug)]
pub(crate) struct BatchScan<'a, F> {
    file: &'a F,
    position: u64,
    end: u64,
    chunk: Vec<u8>,
    chunk_start: u64,
    is_tolerant: bool,
}

impl<'a, F: DiskFile> BatchScan<'a, F> {
    pub(crate) fn new(file: &'a F, position: u64, end: u64) -> Self {
        Self { file, position, end, chunk: Vec::new(), chunk_start: position, is_tolerant: false }
    }

    /// Accepts a batch whose CRC has every bit inverted. The action `corrupt-records` does that to test
    /// clients, so a running broker must not repair it.
    pub(crate) fn tolerating_inverted_crcs(self) -> Self {
        Self { is_tolerant: true, ..self }
    }

    pub(crate) fn next(&mut self) -> io::Result<Step<BatchView<'_>>> {
        let position = self.position;
        if position >= self.end {
            return Ok(Step::End);
        }
        if !self.fill(BATCH_HEADER_BYTES)? {
            return Ok(Step::Invalid(position, "incomplete batch header".into()));
        }
        let header = match BatchHeader::parse(self.buffered())
            .and_then(|header| header.check_counts().map(|()| header))
        {
            Ok(header) => header,
            Err(error) => return Ok(Step::Invalid(position, error.to_string())),
        };
        let size = header.size_in_bytes();
        // A corrupt length can have any value, so check it before allocating.
        if size as u64 > self.end - position || !self.fill(size)? {
            return Ok(Step::Invalid(position, "incomplete batch".into()));
        }
        self.position = position + size as u64;
        let at = (position - self.chunk_start) as usize;
        let view = BatchView::parse(&self.chunk[at..at + size]);
        let check_crc = |view: &BatchView<'_>| match view.check_crc() {
            Err(BatchError::Checksum { stored, computed })
                if self.is_tolerant && stored == !computed =>
            {
                Ok(())
            }
            checked => checked,
        };
        match view.and_then(|view| check_crc(&view).map(|()| view)) {
            Ok(view) => Ok(Step::Batch(position, view)),
            Err(error) => Ok(Step::Invalid(position, error.to_string())),
        }
    }

    fn buffered(&self) -> &[u8] {
        &self.chunk[(self.position - self.chunk_start) as usize..]
    }

    /// Buffers `bytes` bytes from the current position. Returns false if the file is too short.
    fn fill(&mut self, bytes: usize) -> io::Result<bool> {
        let buffered = (self.chunk_start + self.chunk.len() as u64).saturating_sub(self.position);
        if self.position >= self.chunk_start && buffered >= bytes as u64 {
            return Ok(true);
        }
        let len = (self.end - self.position).min(bytes.max(BATCH_CHUNK_BYTES) as u64) as usize;
        self.chunk.resize(len, 0);
        let read = self.file.read_at(&mut self.chunk, self.position)?;
        self.chunk.truncate(read);
        self.chunk_start = self.position;
        Ok(read >= bytes)
    }
}
