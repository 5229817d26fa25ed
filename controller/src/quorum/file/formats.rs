//! The names of the metadata log's files, and the formats of the hard state and the snapshots.

use std::fs;
use std::path::Path;

use bytes::Bytes;

use super::segment::{read_u32, read_u64};
use super::{io_error, progress, static_voters};
use crate::quorum::{HardState, QuorumError, QuorumSnapshot};

pub(super) const HARD_STATE: &str = "hard-state";
pub(crate) const INITIAL_USERS: &str = "initial-scram-users";
const HARD_STATE_MAGIC: &[u8; 8] = b"HWQVOTE\x01";
const SNAPSHOT_MAGIC: &[u8; 8] = b"HWQSNAP\x01";
const SNAPSHOT_HEADER_BYTES: usize = 8 + 8 + 8 + 8 + 4;

pub(super) fn segment_name(sequence: u64) -> String {
    format!("{sequence:020}.log")
}

pub(super) fn snapshot_name(index: u64, term: u64) -> String {
    format!("{index:020}-{term:010}.checkpoint")
}

fn parse_segment_name(name: &str) -> Option<u64> {
    let sequence = name.strip_suffix(".log")?.parse().ok()?;
    (segment_name(sequence) == name).then_some(sequence)
}

fn parse_snapshot_name(name: &str) -> Option<(u64, u64)> {
    let (index, term) = name.strip_suffix(".checkpoint")?.split_once('-')?;
    let (index, term) = (index.parse().ok()?, term.parse().ok()?);
    (snapshot_name(index, term) == name).then_some((index, term))
}

/// Whether a file is a segment, a snapshot or the hard state.
pub(super) fn is_log_file(name: &str) -> bool {
    name == HARD_STATE || parse_segment_name(name).is_some() || parse_snapshot_name(name).is_some()
}

/// Whether Highwater writes a file of this name in the metadata log's directory. Any other is a
/// user's, and is never removed or renamed.
pub fn is_metadata_file(name: &str) -> bool {
    if let Some((name, time_ms)) =
        name.strip_suffix(".stray").and_then(|stem| stem.rsplit_once('.'))
    {
        return is_log_file(name) && time_ms.parse::<i64>().is_ok();
    }
    let replaced = name.strip_suffix(".tmp").unwrap_or(name);
    is_log_file(replaced)
        || replaced == INITIAL_USERS
        || [progress::FILE, static_voters::FILE].contains(&name)
}

/// Sorted segments and snapshots in a directory. Listing also deletes leftover temporary files.
pub(super) struct DirListing {
    pub(super) segments: Vec<u64>,
    pub(super) snapshots: Vec<(u64, u64)>,
}

impl DirListing {
    pub(super) fn list(dir: &Path) -> Result<Self, QuorumError> {
        let mut names = DirListing { segments: Vec::new(), snapshots: Vec::new() };
        for item in fs::read_dir(dir).map_err(io_error(dir))? {
            let path = item.map_err(io_error(dir))?.path();
            let Some(name) = path.file_name().and_then(|name| name.to_str()) else {
                continue;
            };
            if name.ends_with(".tmp") && is_metadata_file(name) {
                fs::remove_file(&path).map_err(io_error(&path))?;
            }
            names.segments.extend(parse_segment_name(name));
            names.snapshots.extend(parse_snapshot_name(name));
        }
        names.segments.sort_unstable();
        names.snapshots.sort_unstable();
        Ok(names)
    }
}

pub(super) fn encode_hard_state(state: HardState) -> Vec<u8> {
    let mut bytes = HARD_STATE_MAGIC.to_vec();
    for word in [state.term, state.vote, state.commit] {
        bytes.extend_from_slice(&word.to_be_bytes());
    }
    let crc = crc32c::crc32c(&bytes);
    bytes.extend_from_slice(&crc.to_be_bytes());
    bytes
}

pub(super) fn decode_hard_state(bytes: &[u8]) -> Option<HardState> {
    let magic_matches = bytes.get(..8)? == HARD_STATE_MAGIC && bytes.len() == 36;
    let crc_matches = read_u32(bytes, 32)? == crc32c::crc32c(bytes.get(..32)?);
    let state = HardState {
        term: read_u64(bytes, 8)?,
        vote: read_u64(bytes, 16)?,
        commit: read_u64(bytes, 24)?,
    };
    (magic_matches && crc_matches).then_some(state)
}

pub(super) fn decode_snapshot(bytes: &Bytes, position: (u64, u64)) -> Option<Bytes> {
    let data_length = bytes.len().checked_sub(SNAPSHOT_HEADER_BYTES)?;
    let matches = bytes.get(..8)? == SNAPSHOT_MAGIC
        && (read_u64(bytes, 8)?, read_u64(bytes, 16)?) == position
        && read_u64(bytes, 24)? == data_length as u64;
    let data = bytes.slice(SNAPSHOT_HEADER_BYTES..);
    (matches && read_u32(bytes, 32)? == crc32c::crc32c(&data)).then_some(data)
}

pub(super) fn encode_snapshot(snapshot: &QuorumSnapshot) -> Vec<u8> {
    let mut bytes = Vec::with_capacity(SNAPSHOT_HEADER_BYTES + snapshot.data.len());
    bytes.extend_from_slice(SNAPSHOT_MAGIC);
    for word in [snapshot.index, snapshot.term, snapshot.data.len() as u64] {
        bytes.extend_from_slice(&word.to_be_bytes());
    }
    bytes.extend_from_slice(&crc32c::crc32c(&snapshot.data).to_be_bytes());
    bytes.extend_from_slice(&snapshot.data);
    bytes
}
