//! Loads the metadata log, and checks it against the evidence of what it must hold (Q08).
//!
//! An invalid last frame may be a torn write, which was never acknowledged, or damage to one that was.
//! It is truncated, and the storage reports that it may have lost entries. So does a restored copy of
//! the directory. Any other damage is an error that names the file (INV-I13).

use std::fs::{self, File, OpenOptions};
use std::io;
use std::path::Path;

use super::formats::{DirListing, HARD_STATE, decode_hard_state, is_log_file};
use super::progress::{self, Progress, ProgressFile, ballot};
use super::{FileQuorumStorage, Segment, corrupt, io_error, segment};
use crate::quorum::{QuorumError, QuorumStorage};

/// The ballot while files are being renamed. A crash must not leave what looks like a valid log.
const SETTING_ASIDE: u64 = u64::MAX;

/// Opens a storage that [`FileQuorumStorage::open`] has found corrupt, for a voter that can recover
/// from others. A log that is valid but outdated is kept, and any other is set aside.
pub(crate) fn salvage(dir: &Path, now_ms: i64) -> Result<FileQuorumStorage, QuorumError> {
    let mut evidence = ProgressFile::open(dir).map_err(io_error(dir))?;
    let in_doubt = evidence.write(Progress { is_in_doubt: true, ..evidence.progress });
    in_doubt.and_then(|()| evidence.file.sync_data()).map_err(io_error(dir))?;
    match FileQuorumStorage::open(dir) {
        Err(QuorumError::Corrupt { .. }) => {
            tracing::error!(
                dir = %dir.display(),
                "keeping the metadata log as .stray files, and fetching it again. If the other voters \
                 may lack some of its entries too, this one waits: restore the files, or give those \
                 entries up by deleting the file {}, and restart it", progress::FILE
            );
            set_aside(dir, evidence, now_ms).and_then(|()| FileQuorumStorage::open(dir))
        }
        opened => opened,
    }
}

/// Renames the log, the snapshots and the hard state to `.stray` files.
fn set_aside(dir: &Path, mut evidence: ProgressFile, now_ms: i64) -> Result<(), QuorumError> {
    let Progress { last_index, set_aside_index, .. } = evidence.progress;
    let set_aside_index = set_aside_index.max(last_index);
    let emptied = Progress { is_in_doubt: true, set_aside_index, ..Progress::default() };
    let mut rename_all = || -> io::Result<()> {
        evidence.write(Progress { ballot: SETTING_ASIDE, ..emptied })?;
        evidence.file.sync_data()?;
        for entry in fs::read_dir(dir)? {
            let name = entry?.file_name().to_string_lossy().into_owned();
            if is_log_file(&name) {
                fs::rename(dir.join(&name), dir.join(format!("{name}.{now_ms}.stray")))?;
            }
        }
        File::open(dir)?.sync_all()?;
        evidence.write(emptied)?;
        evidence.file.sync_data()
    };
    rename_all().map_err(io_error(dir))
}

impl FileQuorumStorage {
    pub(super) fn load(&mut self) -> Result<(), QuorumError> {
        let names = DirListing::list(&self.dir)?;
        self.open_snapshots(&names)?;
        self.open_segments(&names)?;
        self.resolve_log_start()?;
        self.open_hard_state()?;
        self.check_progress()?;
        self.truncate_torn_write()
    }

    fn check_progress(&mut self) -> Result<(), QuorumError> {
        let (known, end) = (self.evidence.progress, self.last_index());
        let Progress { ballot: voted, last_index, is_in_doubt, .. } = known;
        if is_in_doubt && voted != SETTING_ASIDE {
            // The files of a copy can be from different moments.
            self.withdraw_after(end)
        } else if last_index > end {
            let last = self.segments.values().next_back().map_or(&self.dir, |last| &last.path);
            let reason = format!(
                "entry {last_index} was durable but the log ends at {end}; to continue without the \
                 rest, delete the file {}",
                progress::FILE
            );
            Err(corrupt(last, reason))
        } else if voted > ballot(self.hard_state) {
            Err(corrupt(&self.dir.join(HARD_STATE), format!("it is older than {}", progress::FILE)))
        } else {
            Ok(())
        }
    }

    fn truncate_torn_write(&mut self) -> Result<(), QuorumError> {
        let Some((_, last)) = self.segments.last_key_value() else { return Ok(()) };
        let (path, valid_bytes) = (last.path.clone(), last.bytes);
        let file = last.file.try_clone().map_err(io_error(&path))?;
        let truncated_bytes = file.metadata().map_err(io_error(&path))?.len() - valid_bytes;
        if truncated_bytes > 0 {
            tracing::warn!(path = %path.display(), truncated_bytes, "truncating a torn write at the end of the metadata log");
            self.record_durably(Progress { is_in_doubt: true, ..self.evidence.progress })?;
            file.set_len(valid_bytes).and_then(|()| file.sync_all()).map_err(io_error(&path))?;
        }
        Ok(())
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
        if scan.valid_bytes < bytes.len() && !is_last {
            let reason = format!("invalid data at byte {} of a sealed segment", scan.valid_bytes);
            return Err(corrupt(&path, reason));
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
        let path = self.dir.join(HARD_STATE);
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
}
