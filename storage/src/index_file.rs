//! A file of sorted `N`-byte entries, shared by the offset and time indexes.
//!
//! **Indexes hold no file descriptor**, and take no room in the [`crate::FileCache`]. The active
//! segment's index lives in memory. It is written every [`PERSIST_EVERY`] entries,
//! on roll, when a sealed segment is flushed, and on close. Each write reopens the file, about once
//! per 2 MB of batches at Kafka's default `index.interval.bytes`. A sealed index uses no memory: an
//! [`IndexReader`] opens it for the lookups of one read.
//!
//! The indexes of a new log have no file until that first write, which halves the files of a new
//! partition.
//!
//! Delaying writes is safe because recovery rebuilds indexes from the batches after an unclean
//! shutdown. A sealed index that was deleted from outside reads as empty, so lookups scan its segment
//! until it is rebuilt. Any other failure to open an index is a disk error (C08).

use std::io;
use std::sync::atomic::{AtomicBool, Ordering};

use crate::disk::DiskFile;
use crate::dyn_disk::DynFile;
use crate::error::MissingFile;
use crate::file_sync::Checksum;
use crate::segment_path::SegmentPath;

/// Number of entries buffered between writes.
const PERSIST_EVERY: usize = 512;
/// A binary search reads the remaining range in one call once it is this small.
const BLOCK_ENTRIES: usize = 512;

#[derive(Debug)]
pub(crate) struct IndexFile<const N: usize> {
    path: SegmentPath,
    count: usize,
    persisted: usize,
    resident: Option<Vec<[u8; N]>>,
    has_file: bool,
    /// Covers the entries that were in memory when the index was sealed.
    sealed: Checksum,
    is_reported_missing: AtomicBool,
}

impl<const N: usize> IndexFile<N> {
    /// Opens the index of a log file of `log_bytes`. Returns `None` if its length is not a multiple
    /// of `N`, or if it is missing although there are batches.
    pub(crate) fn open(path: SegmentPath, log_bytes: u64) -> io::Result<Option<Self>> {
        let Some(file) = path.open_if_exists()? else {
            return Ok((log_bytes == 0).then(|| Self::absent(path)));
        };
        let length = usize::try_from(file.len()?).map_err(io::Error::other)?;
        if !length.is_multiple_of(N) {
            return Ok(None);
        }
        let count = length / N;
        Ok(Some(Self {
            count,
            persisted: count,
            resident: None,
            has_file: true,
            ..Self::absent(path)
        }))
    }

    /// Creates an empty index, truncating any existing file.
    pub(crate) fn create(path: SegmentPath) -> io::Result<Self> {
        path.create()?;
        Ok(Self { has_file: true, ..Self::absent(path) })
    }

    /// An empty index whose file does not exist. [`IndexFile::persist`] creates it.
    pub(crate) fn absent(path: SegmentPath) -> Self {
        Self {
            path,
            count: 0,
            persisted: 0,
            resident: Some(Vec::new()),
            has_file: false,
            sealed: Checksum::default(),
            is_reported_missing: AtomicBool::new(false),
        }
    }

    pub(crate) fn has_file(&self) -> bool {
        self.has_file
    }

    /// The file's path, to be updated after a rename.
    pub(crate) fn path_mut(&mut self) -> &mut SegmentPath {
        &mut self.path
    }

    /// The checksum of the entries that have been written.
    pub(crate) fn checksum(&self) -> Checksum {
        match &self.resident {
            Some(entries) => Checksum::of(entries[..self.persisted].as_flattened()),
            None => self.sealed.clone(),
        }
    }

    /// Takes the checksum of a sealed index from its file.
    pub(crate) fn read_checksum(&mut self) -> io::Result<()> {
        if self.resident.is_none() && self.count > 0 {
            self.sealed = Checksum::of(&self.path.open()?.read_all()?);
        }
        Ok(())
    }

    /// Fails if the file of a sealed index has changed. A missing one reads as empty, which is safe.
    pub(crate) fn verify(&self) -> io::Result<()> {
        if self.resident.is_none()
            && self.sealed != Checksum::default()
            && let Some(file) = self.path.open_if_exists()?
            && Checksum::of(&file.read_all()?) != self.sealed
        {
            return Err(io::Error::new(io::ErrorKind::InvalidData, "checksum mismatch"));
        }
        Ok(())
    }

    /// Removes all entries, whatever the state of the file.
    pub(crate) fn clear(&mut self) -> io::Result<()> {
        let path = self.path.clone();
        *self = if self.persisted > 0 {
            Self::create(path)?
        } else {
            Self { has_file: self.has_file, ..Self::absent(path) }
        };
        Ok(())
    }

    pub(crate) fn count(&self) -> usize {
        self.count
    }

    /// Loads the entries into memory so that the index can be appended to.
    pub(crate) fn make_resident(&mut self) -> io::Result<()> {
        if self.resident.is_none() {
            let entries = match self.count {
                0 => Vec::new(),
                count => read_range(&self.path.open()?, 0, count)?,
            };
            self.resident = Some(entries);
        }
        Ok(())
    }

    /// Writes buffered entries and frees the in-memory copy.
    pub(crate) fn seal(&mut self) -> io::Result<()> {
        self.persist()?;
        self.sealed = self.checksum();
        self.resident = None;
        Ok(())
    }

    pub(crate) fn append(&mut self, entry: [u8; N]) -> io::Result<()> {
        self.make_resident()?;
        if let Some(entries) = &mut self.resident {
            entries.push(entry);
            self.count += 1;
        }
        if self.count - self.persisted >= PERSIST_EVERY {
            self.persist()?;
        }
        Ok(())
    }

    pub(crate) fn persist(&mut self) -> io::Result<()> {
        let created = (!self.has_file).then(|| self.path.create()).transpose()?;
        self.has_file = true;
        if let Some(entries) = &self.resident
            && self.persisted < self.count
        {
            let opened = created.map_or_else(|| self.path.open_if_exists(), |file| Ok(Some(file)));
            let file = match opened? {
                Some(file) => file,
                // The file was deleted from outside, and every entry is still in memory.
                None => self.path.create().inspect(|_| self.persisted = 0)?,
            };
            file.write_at(
                &[entries[self.persisted..].as_flattened()],
                (self.persisted * N) as u64,
            )?;
            self.persisted = self.count;
        }
        Ok(())
    }

    pub(crate) fn truncate(&mut self, count: usize) -> io::Result<()> {
        if count >= self.count {
            return Ok(());
        }
        if let Some(entries) = &mut self.resident {
            entries.truncate(count);
        }
        self.count = count;
        if self.persisted > count {
            self.persisted = count;
            self.path.open()?.set_len((count * N) as u64)?;
        }
        Ok(())
    }

    /// Returns a reader, opening the file unless the entries are in memory.
    pub(crate) fn read(&self) -> io::Result<IndexReader<'_, N>> {
        let entries = match &self.resident {
            Some(entries) => Entries::Memory(entries),
            None if self.count == 0 => Entries::Memory(&[]),
            None => match self.path.reopen() {
                Err(error) if MissingFile::is_cause_of(&error) => {
                    if !self.is_reported_missing.swap(true, Ordering::Relaxed) {
                        tracing::warn!(
                            path = %self.path.path().display(),
                            "an index file is missing; scanning its segment until it is rebuilt"
                        );
                    }
                    return Ok(IndexReader { count: 0, entries: Entries::Memory(&[]) });
                }
                file => Entries::File { file: file?, block: (0, Vec::new()) },
            },
        };
        Ok(IndexReader { count: self.count, entries })
    }
}

/// An index opened for lookups.
pub(crate) struct IndexReader<'a, const N: usize> {
    count: usize,
    entries: Entries<'a, N>,
}

enum Entries<'a, const N: usize> {
    Memory(&'a [[u8; N]]),
    File {
        file: DynFile,
        /// The most recently read block, with the index of its first entry.
        block: (usize, Vec<[u8; N]>),
    },
}

impl<const N: usize> IndexReader<'_, N> {
    pub(crate) fn get(&mut self, at: usize) -> io::Result<Option<[u8; N]>> {
        if at >= self.count {
            return Ok(None);
        }
        match &self.entries {
            Entries::Memory(entries) => Ok(entries.get(at).copied()),
            Entries::File { file, block: (first, block) } => {
                match at.checked_sub(*first).and_then(|at| block.get(at)) {
                    Some(entry) => Ok(Some(*entry)),
                    None => Ok(read_range(file, at, at + 1)?.pop()),
                }
            }
        }
    }

    pub(crate) fn last(&mut self) -> io::Result<Option<[u8; N]>> {
        match self.count {
            0 => Ok(None),
            count => self.get(count - 1),
        }
    }

    /// The number of leading entries that satisfy `predicate`, which must partition the index.
    pub(crate) fn partition_point(
        &mut self,
        predicate: impl Fn(&[u8; N]) -> bool,
    ) -> io::Result<usize> {
        let (file, block) = match &mut self.entries {
            Entries::Memory(entries) => return Ok(entries.partition_point(predicate)),
            Entries::File { file, block } => (file, block),
        };
        // Successive lookups tend to be close together, so try the cached block first.
        let near = block.1.partition_point(&predicate);
        let begins = near > 0 || block.0 == 0;
        let ends = near < block.1.len() || block.0 + near == self.count;
        if !block.1.is_empty() && begins && ends {
            return Ok(block.0 + near);
        }
        let (mut low, mut high) = (0, self.count);
        while high - low > BLOCK_ENTRIES {
            let middle = low + (high - low) / 2;
            match read_range(file, middle, middle + 1)?.pop() {
                Some(entry) if predicate(&entry) => low = middle + 1,
                _ => high = middle,
            }
        }
        // Include the neighbouring entries, which the caller reads next.
        let from = low.saturating_sub(1);
        *block = (from, read_range(file, from, (high + 1).min(self.count))?);
        Ok(from + block.1.partition_point(predicate))
    }
}

fn read_range<F: DiskFile, const N: usize>(
    file: &F,
    from: usize,
    to: usize,
) -> io::Result<Vec<[u8; N]>> {
    let mut entries = vec![[0; N]; to - from];
    let bytes = entries.as_flattened_mut();
    if file.read_at(bytes, (from * N) as u64)? != bytes.len() {
        return Err(io::ErrorKind::UnexpectedEof.into());
    }
    Ok(entries)
}
