//! A read whose batch headers can be scanned, and which can then be narrowed to some of its batches.
//! A share fetch uses it to acquire records without reading them.

use std::ops::Range;
use std::path::PathBuf;

use protocol::records::BatchHeader;
use protocol::{FileRegion, Records};

use super::{FetchDataInfo, Log};
use crate::disk::Disk;
use crate::dyn_disk::{DynDisk, DynFile};
use crate::error::Result;
use crate::files;
use crate::scan::HeaderScan;
use crate::slice::LogSlice;

/// The bytes of one [`Log::read`]. Like them it survives deletion and truncation (F08), so it needs
/// no lock on the log.
#[derive(Debug)]
pub struct BatchSlice {
    slice: LogSlice<DynFile>,
    disk: DynDisk,
    /// The segment's size, which distinguishes a batch that the read left partial from a corrupt one.
    segment_bytes: u64,
    path: PathBuf,
}

impl<D: Disk> Log<D> {
    /// The batches of `read`, which must be this log's result with no change since. `None` if it has
    /// no whole batch.
    ///
    /// # Errors
    /// Returns an error on storage failure.
    pub fn batch_slice(&self, read: &FetchDataInfo) -> Result<Option<BatchSlice>> {
        if read.records.is_empty() || read.first_batch_incomplete {
            return Ok(None);
        }
        let segment = &self.segments[self.segment_at(read.start.segment_base_offset)];
        Ok(Some(BatchSlice {
            slice: segment.slice(u64::from(read.start.position), read.records.len())?,
            disk: self.disk.clone(),
            segment_bytes: segment.size_bytes(),
            path: segment.path(files::LOG),
        }))
    }
}

impl BatchSlice {
    /// Visits the header and byte range of each whole batch, until `visit` returns false.
    ///
    /// # Errors
    /// A storage failure or a corrupt header.
    pub fn scan(&self, mut visit: impl FnMut(&BatchHeader, Range<usize>) -> bool) -> Result<()> {
        let (file, start) = self.slice.location();
        let mut scan = HeaderScan::new(file, start, self.segment_bytes);
        let mut at = 0;
        while at < self.slice.len()
            && let Some((_, header)) = scan.next_valid(|| self.path.clone())?
        {
            let end = at + header.size_in_bytes();
            if end > self.slice.len() || !visit(&header, at..end) {
                break;
            }
            at = end;
        }
        Ok(())
    }

    /// The file region of `bytes`, which are positions that [`Self::scan`] reported.
    pub fn records(&self, bytes: Range<usize>) -> Records {
        self.slice.narrow(bytes).into_records(&self.disk)
    }
}
