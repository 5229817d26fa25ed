//! A file of sorted entries of `N` bytes each, the common ground of the offset and time indexes.
//!
//! **No descriptor is kept.** The index of the active segment lives in memory and reaches its file in
//! groups (every [`PERSIST_EVERY`] entries, at a roll, a flush of a closed segment and a close); the
//! file is opened for each group and closed behind it, which is one more system call in two megabytes
//! of batches at Kafka's `index.interval.bytes`, and none for any other append. The index of a sealed
//! segment takes no memory: a [`IndexReader`] opens the file for one look-up and whatever else the
//! same read wants to know. So an idle partition has no index open, however many segments it has.
//!
//! Writing late is safe because an index is derived: after an unclean stop, recovery rebuilds it from
//! the batches. A file that cannot be opened is a failure of the disk like any other (C08).

use std::io;

use crate::disk::DiskFile;
use crate::dyn_disk::DynFile;
use crate::place::Place;

/// Entries gathered before they are written.
const PERSIST_EVERY: usize = 512;
/// A search in the file reads the rest at once when this many entries are left.
const READ_AT_ONCE: usize = 512;

#[derive(Debug)]
pub(crate) struct IndexFile<const N: usize> {
    place: Place,
    count: usize,
    persisted: usize,
    resident: Option<Vec<[u8; N]>>,
}

impl<const N: usize> IndexFile<N> {
    /// Takes over a file as it is. `None` when it is absent, and when its length is no multiple of `N`.
    pub(crate) fn open(place: Place) -> io::Result<Option<Self>> {
        let Some(file) = place.open_if_there()? else {
            return Ok(None);
        };
        let length = usize::try_from(file.len()?).map_err(io::Error::other)?;
        if !length.is_multiple_of(N) {
            return Ok(None);
        }
        let count = length / N;
        Ok(Some(Self { place, count, persisted: count, resident: None }))
    }

    /// Starts over with an empty file.
    pub(crate) fn create(place: Place) -> io::Result<Self> {
        place.make()?;
        Ok(Self { place, count: 0, persisted: 0, resident: Some(Vec::new()) })
    }

    /// To be told where the file has gone.
    pub(crate) fn place_mut(&mut self) -> &mut Place {
        &mut self.place
    }

    /// A handle of the file, for a sync.
    pub(crate) fn handle(&self) -> io::Result<DynFile> {
        self.place.open()
    }

    pub(crate) fn count(&self) -> usize {
        self.count
    }

    /// Brings the entries into memory, for an index that will be appended to.
    pub(crate) fn make_resident(&mut self) -> io::Result<()> {
        if self.resident.is_none() {
            let entries = match self.count {
                0 => Vec::new(),
                count => read_range(&self.place.open()?, 0, count)?,
            };
            self.resident = Some(entries);
        }
        Ok(())
    }

    /// Writes what is only in memory and gives the memory back.
    pub(crate) fn seal(&mut self) -> io::Result<()> {
        self.persist()?;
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
        if let Some(entries) = &self.resident
            && self.persisted < self.count
        {
            let bytes = entries[self.persisted..].as_flattened();
            self.place.open()?.write_at(&[bytes], (self.persisted * N) as u64)?;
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
            self.place.open()?.set_len((count * N) as u64)?;
        }
        Ok(())
    }

    /// Opens the entries for look-ups, unless they are in memory.
    pub(crate) fn read(&self) -> io::Result<IndexReader<'_, N>> {
        let entries = match &self.resident {
            Some(entries) => Entries::Memory(entries),
            None if self.count == 0 => Entries::Memory(&[]),
            None => Entries::File { file: self.place.open()?, block: (0, Vec::new()) },
        };
        Ok(IndexReader { count: self.count, entries })
    }
}

/// An index while something is looked up in it.
pub(crate) struct IndexReader<'a, const N: usize> {
    count: usize,
    entries: Entries<'a, N>,
}

enum Entries<'a, const N: usize> {
    Memory(&'a [[u8; N]]),
    File {
        file: DynFile,
        /// What was read last, and which entry it begins with.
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

    /// How many entries at the front satisfy `holds`, which must be true for a prefix only.
    pub(crate) fn partition_point(
        &mut self,
        holds: impl Fn(&[u8; N]) -> bool,
    ) -> io::Result<usize> {
        let (file, block) = match &mut self.entries {
            Entries::Memory(entries) => return Ok(entries.partition_point(holds)),
            Entries::File { file, block } => (file, block),
        };
        // What a read looks up next mostly lies near what it looked up before.
        let near = block.1.partition_point(&holds);
        let begins = near > 0 || block.0 == 0;
        let ends = near < block.1.len() || block.0 + near == self.count;
        if !block.1.is_empty() && begins && ends {
            return Ok(block.0 + near);
        }
        let (mut low, mut high) = (0, self.count);
        while high - low > READ_AT_ONCE {
            let middle = low + (high - low) / 2;
            match read_range(file, middle, middle + 1)?.pop() {
                Some(entry) if holds(&entry) => low = middle + 1,
                _ => high = middle,
            }
        }
        // The entries before and behind are those that the caller asks for.
        let from = low.saturating_sub(1);
        *block = (from, read_range(file, from, (high + 1).min(self.count))?);
        Ok(from + block.1.partition_point(holds))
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
