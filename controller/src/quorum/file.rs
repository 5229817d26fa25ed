//! File-backed quorum storage, in `__cluster_metadata-0` under `metadata.log.dir` or the first of
//! `log.dirs`. The format is Highwater's own.
//!
//! - `hard-state`: epoch and vote, replaced atomically and durable before the vote is sent (Q01).
//! - `<sequence>.log`: entries, see [`segment`]. Synced once per batch of entries.
//! - `<index>-<epoch>.checkpoint`: the latest snapshot.
//! - `voters`: the configured voters, see [`static_voters`].
//!
//! Recovery truncates a torn write at the end of the last segment. Any other corruption is an error
//! naming the file, because acknowledged entries must not be lost (INV-I13).

mod retry;
mod segment;
pub(super) mod static_voters;
pub(super) mod write_hook;

use std::collections::{BTreeMap, VecDeque};
use std::fs::{self, File, OpenOptions};
use std::io;
use std::os::unix::fs::FileExt;
use std::path::{Path, PathBuf};

use bytes::Bytes;

use self::retry::retry_on_fd_exhaustion;
use self::segment::{EntryLocation, read_u32, read_u64};
use super::{HardState, LogEntry, QuorumError, QuorumSnapshot, QuorumStorage};

/// Size at which a segment rolls.
const SEGMENT_BYTES: u64 = 8 * 1024 * 1024;
/// Maximum entry data per frame.
const FRAME_BYTES: usize = 32 * 1024 * 1024;
const HARD_STATE_MAGIC: &[u8; 8] = b"HWQVOTE\x01";
const SNAPSHOT_MAGIC: &[u8; 8] = b"HWQSNAP\x01";
const SNAPSHOT_HEADER_BYTES: usize = 8 + 8 + 8 + 8 + 4;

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
    write_hook: write_hook::WriteHook,
}

#[derive(Debug)]
struct Segment {
    path: PathBuf,
    file: File,
    bytes: u64,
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
        fs::create_dir_all(&dir).map_err(io_error(&dir))?;
        let names = DirListing::list(&dir)?;
        let mut storage = Self {
            hard_state: HardState::default(),
            snapshot: (0, 0),
            prev_entry: (0, 0),
            locations: VecDeque::new(),
            segments: BTreeMap::new(),
            needs_sync: false,
            write_hook: Default::default(),
            segment_bytes,
            dir,
        };
        storage.open_snapshots(&names)?;
        storage.open_segments(&names)?;
        storage.resolve_log_start()?;
        storage.open_hard_state()?;
        Ok(storage)
    }

    /// The storage directory.
    pub fn dir(&self) -> &Path {
        &self.dir
    }

    fn open_snapshots(&mut self, names: &DirListing) -> Result<(), QuorumError> {
        if let Some(newest) = names.snapshots.last() {
            self.snapshot = *newest;
            self.read_snapshot()?;
        }
        for (index, term) in names.snapshots.iter().rev().skip(1) {
            let path = self.snapshot_path(*index, *term);
            fs::remove_file(&path).map_err(io_error(&path))?;
        }
        Ok(())
    }

    fn open_segments(&mut self, names: &DirListing) -> Result<(), QuorumError> {
        let last = names.segments.last().copied();
        for (position, sequence) in names.segments.iter().enumerate() {
            if *sequence != names.segments[0] + position as u64 {
                let missing = self.segment_path(names.segments[0] + position as u64);
                return Err(corrupt(&missing, "segment file is missing".to_owned()));
            }
            self.open_segment(*sequence, Some(*sequence) == last)?;
        }
        Ok(())
    }

    fn open_segment(&mut self, sequence: u64, is_last: bool) -> Result<(), QuorumError> {
        let path = self.segment_path(sequence);
        let bytes = fs::read(&path).map_err(io_error(&path))?;
        if is_last && bytes.len() < segment::HEADER_BYTES {
            // The process crashed before the header was synced, so the segment never held entries.
            fs::remove_file(&path).map_err(io_error(&path))?;
            return Ok(());
        }
        let Some(scan) = segment::scan(&bytes, sequence) else {
            return Err(corrupt(&path, "invalid segment header".to_owned()));
        };
        if let Some(position) = scan.frame_after_corruption {
            let reason = format!(
                "invalid data at byte {} precedes a valid frame at byte {position}",
                scan.valid_bytes
            );
            return Err(corrupt(&path, reason));
        }
        let file =
            OpenOptions::new().read(true).write(true).open(&path).map_err(io_error(&path))?;
        if scan.valid_bytes < bytes.len() {
            if !is_last {
                let reason =
                    format!("invalid data at byte {} of a sealed segment", scan.valid_bytes);
                return Err(corrupt(&path, reason));
            }
            let truncated_bytes = bytes.len() - scan.valid_bytes;
            tracing::warn!(path = %path.display(), truncated_bytes, "truncating a torn write at the end of the metadata log");
            file.set_len(scan.valid_bytes as u64).map_err(io_error(&path))?;
            file.sync_all().map_err(io_error(&path))?;
        }
        for frame in scan.frames {
            self.replay(&path, sequence, frame)?;
        }
        let segment = Segment { path, file, bytes: scan.valid_bytes as u64 };
        self.segments.insert(sequence, segment);
        Ok(())
    }

    fn replay(
        &mut self,
        path: &Path,
        sequence: u64,
        frame: segment::Frame,
    ) -> Result<(), QuorumError> {
        let first = frame.first_index;
        if self.locations.is_empty() {
            self.prev_entry = (first - 1, 0);
        }
        let next = self.last_index() + 1;
        if first > next && first > self.snapshot.0 + 1 {
            return Err(corrupt(path, format!("gap: entry {first} follows entry {}", next - 1)));
        }
        if first > next || first <= self.prev_entry.0 {
            // The frame follows an installed snapshot or overwrites all retained entries.
            self.locations.clear();
            self.prev_entry = (first - 1, 0);
        }
        self.locations.truncate((first - self.prev_entry.0 - 1) as usize);
        self.locations.extend(frame.locations.into_iter().map(|location| (sequence, location)));
        Ok(())
    }

    /// Sets the log start: directly after the snapshot, or earlier, in which case the first entry
    /// is kept only for its epoch. A log that conflicts with the snapshot was superseded and is
    /// dropped.
    fn resolve_log_start(&mut self) -> Result<(), QuorumError> {
        let (index, term) = self.snapshot;
        if self.locations.is_empty() {
            self.prev_entry = self.snapshot;
            return Ok(());
        }
        let base = self.prev_entry.0 + 1;
        if base > index + 1 {
            let reason = format!("the log starts at {base} but the snapshot ends at {index}");
            return Err(corrupt(&self.dir, reason));
        }
        let continues = index < base || self.term(index) == Some(term);
        if !continues || self.last_index() < index {
            return self.drop_log();
        }
        if base == index + 1 {
            self.prev_entry = self.snapshot;
        } else if base == 1 {
            self.prev_entry = (0, 0);
        } else if let Some((_, location)) = self.locations.pop_front() {
            self.prev_entry = (base, location.term);
        }
        Ok(())
    }

    fn open_hard_state(&mut self) -> Result<(), QuorumError> {
        let path = self.dir.join("hard-state");
        let bytes = match fs::read(&path) {
            Ok(bytes) => bytes,
            Err(error) if error.kind() == io::ErrorKind::NotFound => {
                if self.last_index() > 0 {
                    let reason =
                        "the hard state file is missing but the log is not empty".to_owned();
                    return Err(corrupt(&path, reason));
                }
                return Ok(());
            }
            Err(error) => return Err(io_error(&path)(error)),
        };
        let state = decode_hard_state(&bytes)
            .ok_or_else(|| corrupt(&path, "invalid hard state file".to_owned()))?;
        if state.commit > self.last_index() {
            let reason = format!(
                "entry {} was committed but the log ends at {}",
                state.commit,
                self.last_index()
            );
            return Err(corrupt(&self.dir, reason));
        }
        self.hard_state = state;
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
        let mut bytes = Vec::with_capacity(SNAPSHOT_HEADER_BYTES + snapshot.data.len());
        bytes.extend_from_slice(SNAPSHOT_MAGIC);
        for word in [snapshot.index, snapshot.term, snapshot.data.len() as u64] {
            bytes.extend_from_slice(&word.to_be_bytes());
        }
        bytes.extend_from_slice(&crc32c::crc32c(&snapshot.data).to_be_bytes());
        bytes.extend_from_slice(&snapshot.data);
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
        self.dir.join(format!("{sequence:020}.log"))
    }

    fn snapshot_path(&self, index: u64, term: u64) -> PathBuf {
        self.dir.join(format!("{index:020}-{term:010}.checkpoint"))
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
        let path = self.dir.join("hard-state");
        self.replace_file(&path, &encode_hard_state(state))?;
        self.hard_state = state;
        Ok(())
    }

    fn install_snapshot(&mut self, snapshot: &QuorumSnapshot) -> Result<(), QuorumError> {
        self.write_snapshot(snapshot)?;
        self.needs_sync = false;
        self.drop_log()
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
        }
        self.needs_sync = false;
        Ok(())
    }
}

/// Sorted segments and snapshots in a directory. Listing also deletes leftover temporary files.
struct DirListing {
    segments: Vec<u64>,
    snapshots: Vec<(u64, u64)>,
}

impl DirListing {
    fn list(dir: &Path) -> Result<Self, QuorumError> {
        let mut names = DirListing { segments: Vec::new(), snapshots: Vec::new() };
        for item in fs::read_dir(dir).map_err(io_error(dir))? {
            let path = item.map_err(io_error(dir))?.path();
            let Some(name) = path.file_name().and_then(|name| name.to_str()) else {
                continue;
            };
            if name.ends_with(".tmp") {
                fs::remove_file(&path).map_err(io_error(&path))?;
            } else if let Some(stem) = name.strip_suffix(".log") {
                let sequence = stem.parse::<u64>().ok();
                names.segments.extend(sequence);
            } else if let Some((index, term)) =
                name.strip_suffix(".checkpoint").and_then(|stem| stem.split_once('-'))
            {
                let position = index.parse::<u64>().ok().zip(term.parse::<u64>().ok());
                names.snapshots.extend(position);
            }
        }
        names.segments.sort_unstable();
        names.snapshots.sort_unstable();
        Ok(names)
    }
}

fn encode_hard_state(state: HardState) -> Vec<u8> {
    let mut bytes = HARD_STATE_MAGIC.to_vec();
    for word in [state.term, state.vote, state.commit] {
        bytes.extend_from_slice(&word.to_be_bytes());
    }
    let crc = crc32c::crc32c(&bytes);
    bytes.extend_from_slice(&crc.to_be_bytes());
    bytes
}

fn decode_hard_state(bytes: &[u8]) -> Option<HardState> {
    let magic_matches = bytes.get(..8)? == HARD_STATE_MAGIC && bytes.len() == 36;
    let crc_matches = read_u32(bytes, 32)? == crc32c::crc32c(bytes.get(..32)?);
    let state = HardState {
        term: read_u64(bytes, 8)?,
        vote: read_u64(bytes, 16)?,
        commit: read_u64(bytes, 24)?,
    };
    (magic_matches && crc_matches).then_some(state)
}

fn decode_snapshot(bytes: &Bytes, position: (u64, u64)) -> Option<Bytes> {
    let data_length = bytes.len().checked_sub(SNAPSHOT_HEADER_BYTES)?;
    let matches = bytes.get(..8)? == SNAPSHOT_MAGIC
        && (read_u64(bytes, 8)?, read_u64(bytes, 16)?) == position
        && read_u64(bytes, 24)? == data_length as u64;
    let data = bytes.slice(SNAPSHOT_HEADER_BYTES..);
    (matches && read_u32(bytes, 32)? == crc32c::crc32c(&data)).then_some(data)
}

fn io_error(path: &Path) -> impl FnOnce(io::Error) -> QuorumError + use<'_> {
    move |source| QuorumError::Io { path: path.display().to_string(), source }
}

fn corrupt(path: &Path, reason: String) -> QuorumError {
    QuorumError::Corrupt { path: path.display().to_string(), reason }
}
