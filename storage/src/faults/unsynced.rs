//! The journal of unsynced writes. Like the page cache, it outlives the node's process.
//!
//! A file that has changed since its last sync has an entry, created before the change. The entry's
//! name holds the file's identity and synced length, which is enough to undo appends. Synced bytes
//! that are about to be overwritten or truncated are first appended to the entry as an undo record:
//! position, length and bytes. A file without an entry is fully synced.

use std::collections::BTreeMap;
use std::fs::{self, File, Metadata};
use std::io::{self, Read, Seek, SeekFrom, Write};
use std::ops::Range;
use std::os::unix::fs::{FileExt, MetadataExt};
use std::path::{Path, PathBuf};
use std::time::UNIX_EPOCH;

use parking_lot::Mutex;

use crate::files::METADATA_DIR;
use crate::{Disk, RealDisk};

const RECORD_HEADER_BYTES: u64 = 16;

/// Identifies a file across renames. The creation time, where the file system records it,
/// distinguishes files that reuse an inode.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub(super) struct FileId {
    device: u64,
    inode: u64,
    created_ns: u64,
}

impl FileId {
    pub(super) fn of(metadata: &Metadata) -> Self {
        let created = metadata.created().ok().and_then(|time| time.duration_since(UNIX_EPOCH).ok());
        let created_ns = created.map_or(0, |created| created.as_nanos() as u64);
        Self { device: metadata.dev(), inode: metadata.ino(), created_ns }
    }
}

#[derive(Debug)]
pub(super) struct Journal {
    dir: PathBuf,
    /// The synced length of each file that has an entry.
    synced_lengths: Mutex<BTreeMap<FileId, u64>>,
}

impl Journal {
    pub(super) fn load(dir: PathBuf) -> io::Result<Self> {
        RealDisk.create_dir_all(&dir)?;
        let mut synced_lengths = BTreeMap::new();
        for entry in fs::read_dir(&dir)? {
            synced_lengths.extend(entry?.file_name().to_str().and_then(parse_entry_name));
        }
        Ok(Self { dir, synced_lengths: Mutex::new(synced_lengths) })
    }

    fn entry_path(&self, id: FileId, synced_len: u64) -> PathBuf {
        self.dir.join(format!("{}-{}-{}-{synced_len}", id.device, id.inode, id.created_ns))
    }

    /// Records how to undo an imminent write to, or truncation of, the bytes in `changed`.
    pub(super) fn before_change(
        &self,
        id: FileId,
        file: &File,
        changed: Range<u64>,
    ) -> io::Result<()> {
        let mut synced_lengths = self.synced_lengths.lock();
        let synced_len = match synced_lengths.get(&id) {
            Some(len) => *len,
            None => {
                let len = file.metadata()?.len();
                File::create(self.entry_path(id, len))?;
                synced_lengths.insert(id, len);
                len
            }
        };
        if changed.start >= synced_len {
            return Ok(());
        }
        // Synced bytes past the current end were saved when they were truncated.
        let end = changed.end.min(synced_len).min(file.metadata()?.len());
        if changed.start >= end {
            return Ok(());
        }
        append_undo_record(&self.entry_path(id, synced_len), file, changed.start..end)
    }

    /// Drops the entry of a file that was synced, or a stale one with the id of a new file.
    pub(super) fn forget(&self, id: FileId) -> io::Result<()> {
        self.remove_entry(&mut self.synced_lengths.lock(), id)
    }

    /// Runs `unlink`, which removes or replaces the file at `path`, and drops that file's entry.
    pub(super) fn unlink(
        &self,
        path: &Path,
        unlink: impl FnOnce() -> io::Result<()>,
    ) -> io::Result<()> {
        let id = fs::symlink_metadata(path).ok().map(|metadata| FileId::of(&metadata));
        // The lock is held so that a new file cannot take over the id in between.
        let mut synced_lengths = self.synced_lengths.lock();
        match id.filter(|id| synced_lengths.contains_key(id)) {
            Some(id) => unlink().and_then(|()| self.remove_entry(&mut synced_lengths, id)),
            None => {
                drop(synced_lengths);
                unlink()
            }
        }
    }

    fn remove_entry(&self, lengths: &mut BTreeMap<FileId, u64>, id: FileId) -> io::Result<()> {
        lengths.remove(&id).map_or(Ok(()), |len| fs::remove_file(self.entry_path(id, len)))
    }

    /// Undoes the unsynced writes to the files under `dirs`. Entries name no paths, so they cannot
    /// lead anywhere else.
    pub(super) fn revert(&self, dirs: &[PathBuf]) -> io::Result<()> {
        let synced_lengths = self.synced_lengths.lock();
        let mut pending: Vec<PathBuf> = dirs.iter().filter(|dir| dir.is_dir()).cloned().collect();
        while let Some(dir) = pending.pop() {
            for child in fs::read_dir(dir)? {
                let child = child?;
                let metadata = child.metadata()?;
                let id = FileId::of(&metadata);
                // The controller bypasses the journal, so only a stale entry could match its files.
                if metadata.is_dir() && child.file_name() != METADATA_DIR {
                    pending.push(child.path());
                } else if metadata.is_file()
                    && let Some(len) = synced_lengths.get(&id)
                {
                    revert_file(&child.path(), &self.entry_path(id, *len), *len)?;
                }
            }
        }
        Ok(())
    }
}

fn parse_entry_name(name: &str) -> Option<(FileId, u64)> {
    let numbers: Vec<u64> = name.split('-').map(|part| part.parse().ok()).collect::<Option<_>>()?;
    let [device, inode, created_ns, synced_len] = numbers[..] else { return None };
    Some((FileId { device, inode, created_ns }, synced_len))
}

/// Saved bytes: where they belong in the file, and where they are in its entry.
struct UndoRecord {
    position: u64,
    saved: Range<u64>,
}

/// Lists an entry's records. A kill can tear the last one, whose change then never started.
fn undo_records(entry: &File) -> io::Result<Vec<UndoRecord>> {
    let (entry_len, mut next) = (entry.metadata()?.len(), 0);
    let mut records = Vec::new();
    while next + RECORD_HEADER_BYTES <= entry_len {
        let mut header = [[0; 8]; 2];
        entry.read_exact_at(header.as_flattened_mut(), next)?;
        let [position, len] = header.map(u64::from_le_bytes);
        let start = next + RECORD_HEADER_BYTES;
        next = start.saturating_add(len);
        if next > entry_len {
            break;
        }
        records.push(UndoRecord { position, saved: start..next });
    }
    Ok(records)
}

fn append_undo_record(entry: &Path, file: &File, bytes: Range<u64>) -> io::Result<()> {
    const CHUNK_BYTES: u64 = 1 << 20;
    let mut entry = File::options().read(true).append(true).open(entry)?;
    entry.set_len(undo_records(&entry)?.last().map_or(0, |last| last.saved.end))?;
    entry.write_all([bytes.start, bytes.end - bytes.start].map(u64::to_le_bytes).as_flattened())?;
    for position in bytes.clone().step_by(CHUNK_BYTES as usize) {
        let mut chunk = vec![0; CHUNK_BYTES.min(bytes.end - position) as usize];
        file.read_exact_at(&mut chunk, position)?;
        entry.write_all(&chunk)?;
    }
    Ok(())
}

fn revert_file(path: &Path, entry: &Path, synced_len: u64) -> io::Result<()> {
    let mut entry = File::open(entry)?;
    let mut file = File::options().write(true).open(path)?;
    // The oldest record of a position holds its synced bytes, so it is applied last.
    for UndoRecord { position, saved } in undo_records(&entry)?.into_iter().rev() {
        entry.seek(SeekFrom::Start(saved.start))?;
        file.seek(SeekFrom::Start(position))?;
        io::copy(&mut (&entry).take(saved.end - saved.start), &mut file)?;
    }
    file.set_len(synced_len)
}
