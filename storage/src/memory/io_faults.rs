//! One-shot I/O faults, which hit the n-th next open, read, write, sync or rename.
//!
//! A bit flip during a write is stored; during a read it affects only the returned bytes. Flips hit
//! record batches in segment files only. Writes corrupt the CRC or the bytes it covers. Reads
//! corrupt only the records, because the log navigates by batch headers and cannot validate a
//! header on its own.

use std::io;
use std::ops::Range;
use std::path::{Path, PathBuf};

/// Offsets within a record batch: the length field, the CRC, the end of the length field and the
/// first record.
const LENGTH_AT: usize = 8;
const CHECKED_FROM: usize = 17;
const BEFORE_LENGTH: usize = 12;
const RECORDS_FROM: usize = 61;
const SEGMENT: &str = "log";

/// A kind of I/O operation.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum IoOperation {
    /// Opening or creating a file.
    Open,
    /// Reading from a file.
    Read,
    /// Writing to a file or setting its length.
    Write,
    /// Syncing a file or directory.
    Sync,
    /// Renaming a file or directory.
    Rename,
}

/// How an I/O operation misbehaves.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum IoFaultKind {
    /// It returns an error and has no effect.
    Fails,
    /// A write stores a prefix of its bytes and returns an error.
    IsTorn,
    /// A read or write succeeds with one bit flipped.
    FlipsABit,
}

/// A one-shot I/O fault.
#[derive(Clone, PartialEq, Eq, Debug)]
#[non_exhaustive]
pub struct OneShotFault {
    /// The kind of operation to hit.
    pub operation: IoOperation,
    /// How that operation misbehaves.
    pub kind: IoFaultKind,
    /// Number of matching operations that succeed first.
    pub after: u64,
    /// Selects the length of a torn write, or the bit to flip.
    pub selector: u64,
    /// Bits flip only in files whose path starts with this string.
    pub path_prefix: PathBuf,
}

impl OneShotFault {
    /// A fault with these fields.
    pub fn new(
        operation: IoOperation,
        kind: IoFaultKind,
        after: u64,
        selector: u64,
        path_prefix: impl Into<PathBuf>,
    ) -> Self {
        Self { operation, kind, after, selector, path_prefix: path_prefix.into() }
    }
}

/// The pending one-shot fault, or the kind of the one that was triggered.
#[derive(Debug, Default)]
pub(super) struct IoFaults {
    waiting: Option<OneShotFault>,
    triggered: Option<IoFaultKind>,
    /// Faults are suspended while a checker inspects the disk.
    is_inspecting: bool,
}

impl IoFaults {
    pub(super) fn set(&mut self, fault: OneShotFault) {
        self.waiting = Some(fault);
        self.triggered = None;
    }

    /// Drops the pending fault.
    pub(super) fn disarm(&mut self) {
        self.waiting = None;
    }

    /// Clears the fault and returns its kind if it was triggered.
    pub(super) fn end(&mut self) -> Option<IoFaultKind> {
        self.waiting = None;
        self.triggered.take()
    }

    /// Whether a pending or triggered fault can cause the broker to exit.
    pub(super) fn may_end_a_process(&self) -> bool {
        let waits = self.waiting.as_ref().map(|fault| fault.kind);
        [waits, self.triggered].into_iter().flatten().any(|kind| kind != IoFaultKind::FlipsABit)
    }

    pub(super) fn set_inspecting(&mut self, is_inspecting: bool) -> bool {
        std::mem::replace(&mut self.is_inspecting, is_inspecting)
    }

    pub(super) fn is_inspecting(&self) -> bool {
        self.is_inspecting
    }

    /// Counts an operation. If it triggers the fault, returns the fault's kind and selector.
    fn trigger(
        &mut self,
        call: IoOperation,
        is_it: impl Fn(&OneShotFault) -> bool,
    ) -> Option<(IoFaultKind, u64)> {
        let fault = self.waiting.as_mut().filter(|_| !self.is_inspecting)?;
        if fault.operation != call || !is_it(fault) {
            return None;
        }
        if fault.after > 0 {
            fault.after -= 1;
            return None;
        }
        let (kind, selector) = (fault.kind, fault.selector);
        self.waiting = None;
        self.triggered = Some(kind);
        Some((kind, selector))
    }

    /// Applies the pending fault before an operation. Returns the selector if this write is to be
    /// torn.
    ///
    /// # Errors
    /// If the operation is to fail.
    pub(super) fn before(&mut self, call: IoOperation, path: &Path) -> io::Result<Option<u64>> {
        match self.trigger(call, |fault| fault.kind != IoFaultKind::FlipsABit) {
            None => Ok(None),
            Some((IoFaultKind::IsTorn, selector)) if call == IoOperation::Write => {
                Ok(Some(selector))
            }
            Some(_) => Err(failed(call, path)),
        }
    }

    /// The file position and mask of the bit to flip within `touched`, if this operation triggers a
    /// flip.
    pub(super) fn flips(
        &mut self,
        call: IoOperation,
        path: &Path,
        file: &[u8],
        touched: Range<usize>,
    ) -> Option<(usize, u8)> {
        let waits = self.waiting.as_ref().filter(|fault| fault.kind == IoFaultKind::FlipsABit)?;
        let is_below = path.to_string_lossy().starts_with(&*waits.path_prefix.to_string_lossy());
        if self.is_inspecting
            || !is_below
            || path.extension().is_none_or(|suffix| suffix != SEGMENT)
        {
            return None;
        }
        let from = if call == IoOperation::Write { CHECKED_FROM } else { RECORDS_FROM };
        let positions: Vec<usize> =
            bytes_of_batches(file, from).filter(|at| touched.contains(at)).collect();
        let (_, selector) = self.trigger(call, |_| !positions.is_empty())?;
        Some((positions[(selector % positions.len() as u64) as usize], 1 << (selector >> 32 & 7)))
    }
}

pub(super) fn failed(call: IoOperation, path: &Path) -> io::Error {
    io::Error::other(format!("simulated {call:?} failure on {}", path.display()))
}

/// Positions in a segment where a bit flip is detected by a batch CRC.
pub fn crc_protected_positions(segment: &[u8]) -> impl Iterator<Item = usize> {
    bytes_of_batches(segment, CHECKED_FROM)
}

/// Positions of the bytes of all complete batches, skipping the first `from` bytes of each.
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
    fn only_crc_protected_bytes_are_flipped() {
        let mut segment = vec![0; 12 + 60];
        segment[11] = 60;
        segment.extend_from_slice(&segment.clone());
        let positions: Vec<usize> = crc_protected_positions(&segment).collect();
        assert_eq!(positions, (17..72).chain(72 + 17..144).collect::<Vec<_>>());
        assert_eq!(crc_protected_positions(&segment[..80]).count(), 55);
        let records: Vec<usize> = bytes_of_batches(&segment, RECORDS_FROM).collect();
        assert_eq!(records, (61..72).chain(72 + 61..144).collect::<Vec<_>>());
    }
}
