//! File-backed quorum storage, in `__cluster_metadata-0` under `metadata.log.dir` or the first of
//! `log.dirs`. The format is Highwater's own.
//!
//! - `hard-state`: epoch and vote, replaced atomically and durable before the vote is sent (Q01).
//! - `<sequence>.log`: entries, see [`segment`]. Synced once per batch of entries.
//! - `<index>-<epoch>.checkpoint`: the latest snapshot.
//! - `voters`: the configured voters, see [`static_voters`].
//! - `progress`: how far the others have come, see [`progress`].

pub(super) mod formats;
pub(super) mod open;
mod progress;
mod retry;
mod segment;
pub(super) mod static_voters;
pub(super) mod write_hook;

use std::collections::{BTreeMap, VecDeque};
use std::fs::{self, File, OpenOptions};
use std::io;
use std::os::unix::fs::{DirBuilderExt, FileExt, PermissionsExt};
use std::path::{Path, PathBuf};

use bytes::Bytes;

use self::formats::{HARD_STATE, decode_snapshot, encode_hard_state, encode_snapshot};
use self::progress::{Progress, ProgressFile, ballot};
use self::retry::retry_on_fd_exhaustion;
use self::segment::EntryLocation;
use super::{HardState, LogEntry, QuorumError, QuorumSnapshot, QuorumStorage};

/// Size at which a segment rolls.
const SEGMENT_BYTES: u64 = 8 * 1024 * 1024;
/// Maximum entry data per frame.
const FRAME_BYTES: usize = 32 * 1024 * 1024;

/// An on-disk [`QuorumStorage`]. Each member needs its own directory.
#[derive(Debug)]
pub struct FileQuorumStorage {
    dir: PathBuf,
    segment_bytes: u64,
    hard_state: HardState,
    /// Index and epoch of the latest snapshot, or (0, 0).
    snapshot: (u64, u64),
    /// Index and epoch of the entry preceding the first in `locations`.
    prev_entry: (u64, u64),
    locations: VecDeque<(u64, EntryLocation)>,
    /// Keyed by sequence number. The last segment is the active one.
    segments: BTreeMap<u64, Segment>,
    needs_sync: bool,
    evidence: ProgressFile,
    write_hook: write_hook::WriteHook,
}

#[derive(Debug)]
struct Segment {
    path: PathBuf,
    file: File,
    bytes: u64,
}

/// Creates the metadata log's directory if needed, and closes it to other users, because the log
/// holds dynamic passwords and SCRAM credentials.
pub(crate) fn create_private_dir(dir: &Path) -> io::Result<()> {
    const OWNER_ONLY: u32 = 0o700;
    fs::DirBuilder::new().recursive(true).mode(OWNER_ONLY).create(dir)?;
    // This fails if another user owns the directory, or if the file system has no permissions. The
    // operator has then decided who has access.
    let _ = fs::set_permissions(dir, fs::Permissions::from_mode(OWNER_ONLY));
    Ok(())
}

impl FileQuorumStorage {
    /// Opens the storage in `dir`, creating the directory if needed.
    ///
    /// # Errors
    /// [`QuorumError::Corrupt`] for any corruption other than a torn final write.
    pub fn open(dir: impl Into<PathBuf>) -> Result<Self, QuorumError> {
        Self::open_with_segment_bytes(dir, SEGMENT_BYTES)
    }

    /// Like [`FileQuorumStorage::open`], with segments of about `segment_bytes`.
    ///
    /// # Errors
    /// See [`FileQuorumStorage::open`].
    pub fn open_with_segment_bytes(
        dir: impl Into<PathBuf>,
        segment_bytes: u64,
    ) -> Result<Self, QuorumError> {
        let dir = dir.into();
        create_private_dir(&dir).map_err(io_error(&dir))?;
        let mut storage = Self {
            hard_state: HardState::default(),
            snapshot: (0, 0),
            prev_entry: (0, 0),
            locations: VecDeque::new(),
            segments: BTreeMap::new(),
            needs_sync: false,
            evidence: ProgressFile::open(&dir).map_err(io_error(&dir))?,
            write_hook: Default::default(),
            segment_bytes,
            dir,
        };
        storage.load()?;
        Ok(storage)
    }

    /// The storage directory.
    pub fn dir(&self) -> &Path {
        &self.dir
    }

    fn record(&mut self, progress: Progress) -> Result<(), QuorumError> {
        self.evidence.write(progress).map_err(io_error(&self.dir))
    }

    fn record_durably(&mut self, progress: Progress) -> Result<(), QuorumError> {
        self.record(progress)?;
        self.write_hook.sync(&self.evidence.file, File::sync_data).map_err(io_error(&self.dir))
    }

    /// Withdraws the evidence of the entries after `last_index`, which are about to be replaced.
    fn withdraw_after(&mut self, last_index: u64) -> Result<(), QuorumError> {
        if self.evidence.progress.last_index > last_index {
            self.record_durably(Progress { last_index, ..self.evidence.progress })?;
        }
        Ok(())
    }

    fn read_snapshot(&self) -> Result<Option<QuorumSnapshot>, QuorumError> {
        let (index, term) = self.snapshot;
        if index == 0 {
            return Ok(None);
        }
        let path = self.snapshot_path(index, term);
        let bytes =
            Bytes::from(retry_on_fd_exhaustion(|| fs::read(&path)).map_err(io_error(&path))?);
        let data = decode_snapshot(&bytes, self.snapshot)
            .ok_or_else(|| corrupt(&path, "invalid snapshot header or checksum".to_owned()))?;
        Ok(Some(QuorumSnapshot { index, term, data }))
    }

    fn write_snapshot(&mut self, snapshot: &QuorumSnapshot) -> Result<(), QuorumError> {
        self.before_write()?;
        let bytes = encode_snapshot(snapshot);
        let old = self.snapshot;
        let path = self.snapshot_path(snapshot.index, snapshot.term);
        self.replace_file(&path, &bytes)?;
        self.snapshot = (snapshot.index, snapshot.term);
        if old.0 > 0 && old != self.snapshot {
            let path = self.snapshot_path(old.0, old.1);
            fs::remove_file(&path).map_err(io_error(&path))?;
        }
        Ok(())
    }

    /// Replaces the file at `path` atomically and durably.
    fn replace_file(&self, path: &Path, bytes: &[u8]) -> Result<(), QuorumError> {
        let mut temporary = path.as_os_str().to_owned();
        temporary.push(".tmp");
        let temporary = PathBuf::from(temporary);
        let write = || {
            let file = retry_on_fd_exhaustion(|| File::create(&temporary))?;
            file.write_all_at(bytes, 0)?;
            self.write_hook.sync(&file, File::sync_all)?;
            fs::rename(&temporary, path)
        };
        write().map_err(io_error(path))?;
        self.sync_dir()
    }

    fn sync_dir(&self) -> Result<(), QuorumError> {
        retry_on_fd_exhaustion(|| File::open(&self.dir))
            .and_then(|handle| self.write_hook.sync(&handle, File::sync_all))
            .map_err(io_error(&self.dir))
    }

    /// Deletes all segments. The snapshot must already cover them.
    fn drop_log(&mut self) -> Result<(), QuorumError> {
        self.locations.clear();
        self.prev_entry = self.snapshot;
        let next = self.segments.keys().next_back().map(|last| last + 1);
        self.remove_segments_below(u64::MAX)?;
        if let Some(next) = next {
            self.add_segment(next)?;
        }
        Ok(())
    }

    fn remove_segments_below(&mut self, sequence: u64) -> Result<(), QuorumError> {
        while let Some(first) = self.segments.first_entry()
            && *first.key() < sequence
        {
            // Delete the oldest first, so that a crash leaves no gap.
            let path = first.remove().path;
            fs::remove_file(&path).map_err(io_error(&path))?;
        }
        self.sync_dir()
    }

    fn add_segment(&mut self, sequence: u64) -> Result<(), QuorumError> {
        let path = self.segment_path(sequence);
        let mut options = OpenOptions::new();
        options.read(true).write(true).create(true).truncate(true);
        let file = retry_on_fd_exhaustion(|| options.open(&path)).map_err(io_error(&path))?;
        file.write_all_at(&segment::header(sequence), 0).map_err(io_error(&path))?;
        self.write_hook.sync(&file, File::sync_all).map_err(io_error(&path))?;
        self.sync_dir()?;
        let segment = Segment { path, file, bytes: segment::HEADER_BYTES as u64 };
        self.segments.insert(sequence, segment);
        Ok(())
    }

    /// Writes one frame, first creating or rolling the active segment if needed.
    fn append_frame(&mut self, entries: &[LogEntry]) -> Result<(), QuorumError> {
        self.before_write()?;
        let active = self.segments.last_key_value().map(|(sequence, file)| (*sequence, file.bytes));
        match active {
            None => self.add_segment(1)?,
            Some((sequence, bytes)) if bytes >= self.segment_bytes => {
                self.sync()?;
                self.add_segment(sequence + 1)?;
            }
            Some(_) => {}
        }
        let Some(mut active) = self.segments.last_entry() else {
            unreachable!("a segment was added above");
        };
        let sequence = *active.key();
        let active = active.get_mut();
        let mut frame = Vec::new();
        let locations = segment::encode_frame(entries, active.bytes, &mut frame);
        active.file.write_all_at(&frame, active.bytes).map_err(io_error(&active.path))?;
        active.bytes += frame.len() as u64;
        self.needs_sync = true;
        if let Some(first) = entries.first() {
            self.locations.truncate((first.index - self.prev_entry.0 - 1) as usize);
        }
        self.locations.extend(locations.into_iter().map(|location| (sequence, location)));
        Ok(())
    }

    fn read_entry(&self, index: u64) -> Result<LogEntry, QuorumError> {
        let location =
            index.checked_sub(self.prev_entry.0 + 1).and_then(|at| self.locations.get(at as usize));
        let Some((sequence, location)) = location else {
            let range = format!("{}..={}", self.first_index(), self.last_index());
            return Err(corrupt(&self.dir, format!("entry {index} is not in the log {range}")));
        };
        let Some(segment) = self.segments.get(sequence) else {
            return Err(corrupt(
                &self.segment_path(*sequence),
                "segment file is missing".to_owned(),
            ));
        };
        let mut data = vec![0; location.length as usize];
        segment
            .file
            .read_exact_at(&mut data, location.file_position)
            .map_err(io_error(&segment.path))?;
        if crc32c::crc32c(&data) != location.crc {
            let reason =
                format!("checksum mismatch in entry {index} at byte {}", location.file_position);
            return Err(corrupt(&segment.path, reason));
        }
        Ok(LogEntry { index, term: location.term, data: Bytes::from(data) })
    }

    fn segment_path(&self, sequence: u64) -> PathBuf {
        self.dir.join(formats::segment_name(sequence))
    }

    fn snapshot_path(&self, index: u64, term: u64) -> PathBuf {
        self.dir.join(formats::snapshot_name(index, term))
    }
}

impl QuorumStorage for FileQuorumStorage {
    fn hard_state(&self) -> HardState {
        self.hard_state
    }

    fn first_index(&self) -> u64 {
        self.prev_entry.0 + 1
    }

    fn last_index(&self) -> u64 {
        self.prev_entry.0 + self.locations.len() as u64
    }

    fn term(&self, index: u64) -> Option<u64> {
        match index.checked_sub(self.prev_entry.0)? {
            0 => Some(self.prev_entry.1),
            distance => {
                self.locations.get(distance as usize - 1).map(|(_, location)| location.term)
            }
        }
    }

    fn entries(&self, low: u64, high: u64, max_bytes: u64) -> Result<Vec<LogEntry>, QuorumError> {
        let mut entries = Vec::new();
        let mut bytes = 0;
        for index in low..high {
            let entry = self.read_entry(index)?;
            bytes += entry.data.len() as u64 + 1;
            if bytes > max_bytes && !entries.is_empty() {
                break;
            }
            entries.push(entry);
        }
        Ok(entries)
    }

    fn snapshot(&self) -> Result<Option<QuorumSnapshot>, QuorumError> {
        self.read_snapshot()
    }

    fn snapshot_position(&self) -> (u64, u64) {
        self.snapshot
    }

    fn append(&mut self, entries: &[LogEntry]) -> Result<(), QuorumError> {
        let Some(first) = entries.first() else {
            return Ok(());
        };
        assert!(
            first.index > self.prev_entry.0 && first.index <= self.last_index() + 1,
            "append at {} to a log of {}..={}",
            first.index,
            self.first_index(),
            self.last_index()
        );
        let mut rest = entries;
        while !rest.is_empty() {
            // A crash may tear at most one frame, so that recovery can distinguish it from
            // corruption.
            self.sync()?;
            self.withdraw_after(rest[0].index - 1)?;
            let mut bytes = 0;
            let count = rest.iter().take_while(|entry| {
                let fits = bytes == 0 || bytes + entry.data.len() <= FRAME_BYTES;
                bytes += entry.data.len() + 1;
                fits
            });
            let (frame, later) = rest.split_at(count.count());
            self.append_frame(frame)?;
            rest = later;
        }
        Ok(())
    }

    fn set_hard_state(&mut self, state: HardState) -> Result<(), QuorumError> {
        self.before_write()?;
        let path = self.dir.join(HARD_STATE);
        self.replace_file(&path, &encode_hard_state(state))?;
        self.hard_state = state;
        self.record(Progress {
            ballot: ballot(state),
            is_in_doubt: false,
            ..self.evidence.progress
        })
    }

    fn may_have_lost_entries(&self) -> bool {
        self.evidence.progress.is_in_doubt
    }

    fn set_aside_index(&self) -> u64 {
        self.evidence.progress.set_aside_index
    }

    fn install_snapshot(&mut self, snapshot: &QuorumSnapshot) -> Result<(), QuorumError> {
        self.withdraw_after(snapshot.index)?;
        self.write_snapshot(snapshot)?;
        self.needs_sync = false;
        self.drop_log()?;
        self.record(Progress { last_index: snapshot.index, ..self.evidence.progress })
    }

    fn create_snapshot(&mut self, snapshot: &QuorumSnapshot) -> Result<(), QuorumError> {
        self.write_snapshot(snapshot)
    }

    fn compact(&mut self, index: u64) -> Result<(), QuorumError> {
        if index <= self.first_index() {
            return Ok(());
        }
        let Some(term) = self.term(index - 1) else {
            return Ok(());
        };
        self.locations.drain(..(index - self.prev_entry.0 - 1) as usize);
        self.prev_entry = (index - 1, term);
        // Keep the active segment even if it has no live entries.
        let active = self.segments.keys().next_back().copied().unwrap_or(0);
        let oldest = self.locations.front().map_or(active, |(sequence, _)| *sequence);
        if self.segments.keys().next().is_some_and(|first| *first < oldest) {
            self.remove_segments_below(oldest)?;
        }
        Ok(())
    }

    fn sync(&mut self) -> Result<(), QuorumError> {
        if self.needs_sync
            && let Some((_, active)) = self.segments.last_key_value()
        {
            self.write_hook.sync(&active.file, File::sync_data).map_err(io_error(&active.path))?;
            self.record(Progress { last_index: self.last_index(), ..self.evidence.progress })?;
        }
        self.needs_sync = false;
        Ok(())
    }
}

fn io_error(path: &Path) -> impl FnOnce(io::Error) -> QuorumError + use<'_> {
    move |source| QuorumError::Io { path: path.display().to_string(), source }
}

fn corrupt(path: &Path, reason: String) -> QuorumError {
    QuorumError::Corrupt { path: path.display().to_string(), reason }
}
