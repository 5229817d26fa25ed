//! `<base>.txnindex`: the transactions whose abort marker is in the segment, so that
//! `read_committed` consumers can skip their records (F03).
//!
//! Each 34-byte entry holds a version (i16, 0), producer id, first offset, marker offset and the
//! last stable offset after the abort. Entries are sorted by marker offset. The file is created
//! with its first entry and, like the other indexes, opened on each use.

use std::io;

use protocol::{Offset, ProducerId};

use crate::disk::DiskFile;
use crate::dyn_disk::DynFile;
use crate::file_sync::Checksum;
use crate::segment_path::SegmentPath;

const ENTRY_BYTES: usize = 34;
const VERSION: i16 = 0;

/// A transaction that was aborted.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct AbortedTransaction {
    /// The producer.
    pub producer_id: ProducerId,
    /// Offset of its first record.
    pub first_offset: Offset,
    /// Offset of its abort marker.
    pub last_offset: Offset,
    /// The last stable offset after the abort. No transaction below it is still open.
    pub last_stable_offset: Offset,
}

impl AbortedTransaction {
    fn encode(&self) -> [u8; ENTRY_BYTES] {
        let mut entry = [0; ENTRY_BYTES];
        entry[..2].copy_from_slice(&VERSION.to_be_bytes());
        entry[2..10].copy_from_slice(&self.producer_id.0.to_be_bytes());
        entry[10..18].copy_from_slice(&self.first_offset.0.to_be_bytes());
        entry[18..26].copy_from_slice(&self.last_offset.0.to_be_bytes());
        entry[26..].copy_from_slice(&self.last_stable_offset.0.to_be_bytes());
        entry
    }

    fn decode(entry: &[u8]) -> Option<Self> {
        let long = |at: usize| -> Option<i64> {
            Some(i64::from_be_bytes(entry.get(at..at + 8)?.try_into().ok()?))
        };
        if entry.get(..2)? != VERSION.to_be_bytes() {
            return None;
        }
        Some(Self {
            producer_id: ProducerId(long(2)?),
            first_offset: Offset(long(10)?),
            last_offset: Offset(long(18)?),
            last_stable_offset: Offset(long(26)?),
        })
    }
}

/// The result of searching one segment's index.
#[derive(Debug, Default)]
pub(crate) struct Search {
    pub(crate) found: Vec<AbortedTransaction>,
    /// No later segment can hold a transaction that overlaps the range.
    pub(crate) complete: bool,
}

#[derive(Debug)]
pub(crate) struct TxnIndex {
    path: SegmentPath,
    exists: bool,
    count: usize,
    checksum: Checksum,
}

impl TxnIndex {
    /// An empty index with no file.
    pub(crate) fn absent(path: SegmentPath) -> Self {
        Self { path, exists: false, count: 0, checksum: Checksum::default() }
    }

    /// Opens an index, treating a missing file as empty. Returns `None` if it is invalid and must
    /// be rebuilt.
    pub(crate) fn open(path: SegmentPath) -> io::Result<Option<Self>> {
        let Some(file) = path.open_if_exists()? else {
            return Ok(Some(Self::absent(path)));
        };
        let bytes = file.read_all()?;
        if bytes.len() % ENTRY_BYTES != 0 {
            return Ok(None);
        }
        let mut last = path.base_offset - 1;
        for entry in bytes.chunks(ENTRY_BYTES) {
            match AbortedTransaction::decode(entry) {
                Some(txn) if txn.last_offset > last && txn.first_offset <= txn.last_offset => {
                    last = txn.last_offset;
                }
                _ => return Ok(None),
            }
        }
        Ok(Some(Self {
            path,
            exists: true,
            count: bytes.len() / ENTRY_BYTES,
            checksum: Checksum::of(&bytes),
        }))
    }

    pub(crate) fn is_absent(&self) -> bool {
        !self.exists
    }

    /// Opens the file for appending, creating it if needed.
    pub(crate) fn open_or_create(&mut self) -> io::Result<DynFile> {
        if self.exists {
            return self.path.open();
        }
        let file = self.path.create()?;
        self.exists = true;
        self.count = 0;
        Ok(file)
    }

    pub(crate) fn append(&mut self, file: &DynFile, txn: &AbortedTransaction) -> io::Result<()> {
        let position = (self.count * ENTRY_BYTES) as u64;
        let entry = txn.encode();
        file.write_at(&[&entry], position)?;
        self.checksum.append(&entry);
        self.count += 1;
        Ok(())
    }

    pub(crate) fn all(&self) -> io::Result<Vec<AbortedTransaction>> {
        if self.count == 0 {
            return Ok(Vec::new());
        }
        let mut bytes = vec![0; self.count * ENTRY_BYTES];
        if self.path.reopen()?.read_at(&mut bytes, 0)? != bytes.len() {
            return Err(io::ErrorKind::UnexpectedEof.into());
        } else if Checksum::of(&bytes) != self.checksum {
            return Err(io::Error::new(io::ErrorKind::InvalidData, "checksum mismatch"));
        }
        bytes
            .chunks(ENTRY_BYTES)
            .map(|entry| {
                AbortedTransaction::decode(entry).ok_or_else(|| io::ErrorKind::InvalidData.into())
            })
            .collect()
    }

    /// The transactions that overlap `[from, to)`.
    pub(crate) fn search(&self, from: Offset, to: Offset) -> io::Result<Search> {
        let mut search = Search::default();
        if self.count == 0 {
            return Ok(search);
        }
        for txn in self.all()? {
            if txn.last_offset >= from && txn.first_offset < to {
                search.found.push(txn);
            }
            if txn.last_stable_offset >= to {
                search.complete = true;
                break;
            }
        }
        Ok(search)
    }

    /// Drops the transactions whose marker lies at or above `offset`.
    pub(crate) fn truncate_to(&mut self, offset: Offset) -> io::Result<()> {
        let all = self.all()?;
        let keep = all.iter().take_while(|txn| txn.last_offset < offset).count();
        if keep < self.count {
            self.path.open()?.set_len((keep * ENTRY_BYTES) as u64)?;
            self.count = keep;
            self.checksum = Checksum::default();
            all[..keep].iter().for_each(|txn| self.checksum.append(&txn.encode()));
        }
        Ok(())
    }

    /// The file's path, to be updated after a rename.
    pub(crate) fn path_mut(&mut self) -> &mut SegmentPath {
        &mut self.path
    }

    /// The checksum of all entries.
    pub(crate) fn checksum(&self) -> Checksum {
        self.checksum.clone()
    }
}
