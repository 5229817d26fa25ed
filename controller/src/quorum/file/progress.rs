//! The `progress` file: evidence of what the other files must hold (Q08).
//!
//! It is overwritten after each sync, and is not synced itself. It can therefore lag, but a log or a
//! hard state that lags behind *it* has lost something. Only a change that lowers it is synced, and first.

use std::fs::{File, OpenOptions};
use std::io;
use std::os::unix::fs::FileExt;
use std::path::Path;
use std::time::UNIX_EPOCH;

use super::segment::{read_u32, read_u64};
use crate::quorum::HardState;
use crate::quorum::stored_vote::StoredVote;

pub(super) const FILE: &str = "progress";
const BYTES: usize = 5 * 8 + 4;

/// What a member has made durable.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) struct Progress {
    /// See [`ballot`].
    pub(super) ballot: u64,
    pub(super) last_index: u64,
    /// Whether the log may lack an acknowledged entry, and the hard state does not say so yet.
    pub(super) is_in_doubt: bool,
    /// The last entry of a log that has been set aside, or 0.
    pub(super) set_aside_index: u64,
}

/// A number that grows with each new epoch and each vote.
pub(super) fn ballot(state: HardState) -> u64 {
    state.term << 1 | u64::from(StoredVote::decode(state.vote).candidate != 0)
}

#[derive(Debug)]
pub(super) struct ProgressFile {
    pub(super) file: File,
    /// The file's creation time, or 0 if the file system has none. A restored copy has another.
    created_ns: u64,
    pub(super) progress: Progress,
}

impl ProgressFile {
    /// Opens or creates the file. A missing or corrupt one is no evidence.
    pub(super) fn open(dir: &Path) -> io::Result<Self> {
        let mut options = OpenOptions::new();
        let file = options.read(true).write(true).create(true).open(dir.join(FILE))?;
        let created = file.metadata()?.created().ok();
        let since_epoch = created.and_then(|time| time.duration_since(UNIX_EPOCH).ok());
        let created_ns = since_epoch.map_or(0, |time| time.as_nanos() as u64);
        let mut bytes = [0; BYTES];
        file.read_at(&mut bytes, 0)?;
        let is_intact = read_u32(&bytes, BYTES - 4) == Some(crc32c::crc32c(&bytes[..BYTES - 4]));
        let word = |at: usize| read_u64(&bytes, 8 * at).filter(|_| is_intact).unwrap_or(0);
        let is_copy = word(3) != 0 && created_ns != 0 && word(3) != created_ns;
        let is_in_doubt = word(2) != 0 || is_copy;
        let progress = Progress {
            ballot: word(0),
            last_index: word(1),
            is_in_doubt,
            set_aside_index: word(4),
        };
        Ok(Self { file, created_ns, progress })
    }

    pub(super) fn write(&mut self, progress: Progress) -> io::Result<()> {
        let Progress { ballot, last_index, is_in_doubt, set_aside_index } = progress;
        let words = [ballot, last_index, is_in_doubt.into(), self.created_ns, set_aside_index];
        let mut bytes = words.map(u64::to_be_bytes).concat();
        bytes.extend(crc32c::crc32c(&bytes).to_be_bytes());
        self.progress = progress;
        self.file.write_all_at(&bytes, 0)
    }
}
