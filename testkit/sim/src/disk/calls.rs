//! Faults of a disk that meet one single call: the n-th write, read, sync, open or rename from now on.
//!
//! - [`Flaw::Fails`]: an error, and nothing was done.
//! - [`Flaw::IsTorn`]: a write stores only the first part of its bytes, then gives an error.
//! - [`Flaw::FlipsABit`]: the call ends well, and one bit is not what it should be: for a write on the
//!   medium, from then on; for a read only in what was read. The bit lies within a batch of a segment of the
//!   folder that is named: of a write in what the batch's checksum covers, or is; of a read in its
//!   records, for a log finds its way by the heads of batches, which nobody can check one by one.
//!
//! Who looks at a disk from outside ([`super::SimDisk::aside`]) meets no such fault, and sees the bytes as
//! they were meant.

use std::io;
use std::ops::Range;
use std::path::{Path, PathBuf};

/// Where a batch's own length lies, the first byte that its checksum covers or is, and its first record.
const LENGTH_AT: usize = 8;
const CHECKED_FROM: usize = 17;
const BEFORE_LENGTH: usize = 12;
const RECORDS_FROM: usize = 61;
const SEGMENT: &str = "log";

/// A kind of call.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum DiskCall {
    /// A file is opened or made.
    Open,
    /// Bytes of a file are read.
    Read,
    /// Bytes of a file are written, or its length is set.
    Write,
    /// A file or folder is forced to the medium.
    Sync,
    /// A file or folder gets another name.
    Rename,
}

/// What is wrong with the call.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Flaw {
    /// It gives an error and does nothing.
    Fails,
    /// A write stores a part, and gives an error.
    IsTorn,
    /// A bit of a write or read is flipped, and no error is given.
    FlipsABit,
}

/// A fault that waits for its call.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct CallFault {
    /// Of which kind the call is.
    pub call: DiskCall,
    /// What happens to it.
    pub flaw: Flaw,
    /// How many calls go well before it.
    pub after: u64,
    /// Chooses the length of a torn write's part, or the bit.
    pub place: u64,
    /// Below which folders, by the begin of their paths, bits flip.
    pub folders: PathBuf,
}

/// Single calls that fail: the one that waits, and whether one was met.
#[derive(Debug, Default)]
pub(super) struct CallFaults {
    waiting: Option<CallFault>,
    met: Option<Flaw>,
    /// Somebody from outside looks.
    is_aside: bool,
}

impl CallFaults {
    pub(super) fn set(&mut self, fault: CallFault) {
        self.waiting = Some(fault);
        self.met = None;
    }

    /// Nothing more happens.
    pub(super) fn wait_no_more(&mut self) {
        self.waiting = None;
    }

    /// Ends it; gives what happened.
    pub(super) fn end(&mut self) -> Option<Flaw> {
        self.waiting = None;
        self.met.take()
    }

    /// Whether a call may fail, or has, so that its broker may end by it.
    pub(super) fn may_end_a_process(&self) -> bool {
        let waits = self.waiting.as_ref().map(|fault| fault.flaw);
        [waits, self.met].into_iter().flatten().any(|flaw| flaw != Flaw::FlipsABit)
    }

    pub(super) fn set_aside(&mut self, is_aside: bool) -> bool {
        std::mem::replace(&mut self.is_aside, is_aside)
    }

    pub(super) fn is_aside(&self) -> bool {
        self.is_aside
    }

    /// A call of a kind: the flaw that it has, with its place.
    fn meets(&mut self, call: DiskCall, is_it: impl Fn(&CallFault) -> bool) -> Option<(Flaw, u64)> {
        let fault = self.waiting.as_mut().filter(|_| !self.is_aside)?;
        if fault.call != call || !is_it(fault) {
            return None;
        }
        if fault.after > 0 {
            fault.after -= 1;
            return None;
        }
        let (flaw, place) = (fault.flaw, fault.place);
        self.waiting = None;
        self.met = Some(flaw);
        Some((flaw, place))
    }

    /// Before a call.
    ///
    /// # Errors
    /// When it fails. A torn write tells so in place of its part.
    pub(super) fn before(&mut self, call: DiskCall, path: &Path) -> io::Result<Option<u64>> {
        match self.meets(call, |fault| fault.flaw != Flaw::FlipsABit) {
            None => Ok(None),
            Some((Flaw::IsTorn, place)) if call == DiskCall::Write => Ok(Some(place)),
            Some(_) => Err(failed(call, path)),
        }
    }

    /// The bit that flips of bytes that were written or read, if one does: where in the file, and its mask.
    pub(super) fn flips(
        &mut self,
        call: DiskCall,
        path: &Path,
        file: &[u8],
        touched: Range<usize>,
    ) -> Option<(usize, u8)> {
        let waits = self.waiting.as_ref().filter(|fault| fault.flaw == Flaw::FlipsABit)?;
        let is_below = path.to_string_lossy().starts_with(&*waits.folders.to_string_lossy());
        if self.is_aside || !is_below || path.extension().is_none_or(|ending| ending != SEGMENT) {
            return None;
        }
        let from = if call == DiskCall::Write { CHECKED_FROM } else { RECORDS_FROM };
        let places: Vec<usize> =
            bytes_of_batches(file, from).filter(|at| touched.contains(at)).collect();
        let (_, place) = self.meets(call, |_| !places.is_empty())?;
        Some((places[place as usize % places.len()], 1 << (place >> 32 & 7)))
    }
}

pub(super) fn failed(call: DiskCall, path: &Path) -> io::Error {
    io::Error::other(format!("simulated failure of one {call:?} of {}", path.display()))
}

/// The places of all bytes of a segment that a checksum covers, or is.
pub(crate) fn checked_bytes(segment: &[u8]) -> impl Iterator<Item = usize> {
    bytes_of_batches(segment, CHECKED_FROM)
}

/// The places of all bytes of whole batches, in each from a place on.
fn bytes_of_batches(segment: &[u8], from: usize) -> impl Iterator<Item = usize> {
    let mut found = Vec::new();
    let mut at = 0;
    while let Some(length) = segment.get(at + LENGTH_AT..at + BEFORE_LENGTH) {
        let length = u32::from_be_bytes([length[0], length[1], length[2], length[3]]) as usize;
        let end = at + BEFORE_LENGTH + length;
        if length == 0 || end > segment.len() {
            break;
        }
        found.push(at + from..end);
        at = end;
    }
    found.into_iter().flatten()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_bytes_that_a_checksum_sees_are_flipped() {
        let mut segment = vec![0; 12 + 60];
        segment[11] = 60;
        segment.extend_from_slice(&segment.clone());
        let places: Vec<usize> = checked_bytes(&segment).collect();
        assert_eq!(places, (17..72).chain(72 + 17..144).collect::<Vec<_>>());
        assert_eq!(checked_bytes(&segment[..80]).count(), 55);
        let records: Vec<usize> = bytes_of_batches(&segment, RECORDS_FROM).collect();
        assert_eq!(records, (61..72).chain(72 + 61..144).collect::<Vec<_>>());
    }
}
