//! The part of a flush that waits for the disk, for one log or for many at once.

use std::collections::BTreeMap;
use std::marker::PhantomData;
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicBool, Ordering};

use parking_lot::Mutex;
use protocol::{Offset, TopicId};

use super::epoch_checkpoint::EpochWrite;
use super::flush::PendingSync;
use super::manifest_state::ManifestWrite;
use crate::checkpoint::{self, Staged};
use crate::disk::{Disk, DiskFile};
use crate::dyn_disk::{DynDisk, DynFile};
use crate::error::{IoContext, LogError, Result};
use crate::file_sync::FileSync;
use crate::log_dir::LogDir;
use crate::manifest::{create_marker, marker_path};
use crate::parallel::map_in_parallel;

/// From this many logs on, a log directory is synced as a whole. That also waits for unrelated
/// writes, which fewer logs do not repay.
const MIN_LOGS_FOR_TREE_SYNC: usize = 256;

/// Files that have just been written: a `partition.metadata` for each topic, and an empty one.
type SharedFiles = Mutex<BTreeMap<Option<TopicId>, PathBuf>>;

/// What a log directory needs to be synced as a whole.
#[derive(Debug)]
pub(crate) struct Volume {
    /// Releases the directory lock on drop. It is older than every write to the logs, which
    /// [`Disk::sync_tree`] requires.
    pub(crate) lock: DynFile,
    /// A write error is reported once, and may belong to a log that is flushed later.
    has_failed: AtomicBool,
}

impl Volume {
    pub(crate) fn new(lock: DynFile) -> Self {
        Self { lock, has_failed: AtomicBool::new(false) }
    }
}

/// A flush in progress.
#[derive(Debug)]
pub struct FlushTicket<D: Disk = DynDisk> {
    pub(super) disk: DynDisk,
    pub(super) dir: PathBuf,
    pub(super) files: Vec<FileSync>,
    pub(super) pending: Option<PendingSync>,
    pub(super) epochs: Option<EpochWrite>,
    /// Whether to create the marker of the initial manifest.
    pub(super) starts_manifest: bool,
    /// It is written last, because it must list only what is durable.
    pub(super) manifest: Option<ManifestWrite>,
    /// The directory version that this flush covers, if the directory needs syncing.
    pub(super) dir_version: Option<u64>,
    /// The log end offset when the flush began.
    pub(super) log_end: Offset,
    pub(super) up_to: Offset,
    pub(super) sealed: Vec<Offset>,
    pub(super) truncations: u64,
    pub(super) disk_type: PhantomData<fn() -> D>,
}

impl<D: Disk> FlushTicket<D> {
    /// Blocks until the data is durable.
    ///
    /// # Errors
    /// Returns an error on storage failure.
    pub fn sync(&self) -> Result<()> {
        self.sync_sharing(None)
    }

    fn sync_sharing(&self, shared: Option<&SharedFiles>) -> Result<()> {
        self.files.iter().try_for_each(|file| file.run(&self.disk))?;
        if let Some(topic_id) = self.pending.and_then(|pending| pending.topic_id) {
            let write = || checkpoint::write_topic_id(&self.disk, &self.dir, topic_id);
            let path = self.dir.join(checkpoint::PARTITION_METADATA);
            self.link_or(write, path, Some(topic_id), shared)?;
        }
        if self.starts_manifest {
            let write = || create_marker(&self.disk, &self.dir, 0);
            self.link_or(write, marker_path(&self.dir, 0), None, shared)?;
        }
        let needs_dir_sync = match &self.epochs {
            Some(epochs) => !epochs.run(&self.disk, &self.dir)?,
            None => self.dir_version.is_some(),
        };
        if needs_dir_sync {
            self.disk.sync_dir(&self.dir).at("sync", &self.dir)?;
        }
        self.manifest.iter().try_for_each(ManifestWrite::run)
    }

    /// A link to the same content saves an inode and a block, where the disk supports it.
    fn link_or(
        &self,
        write: impl FnOnce() -> Result<()>,
        path: PathBuf,
        content: Option<TopicId>,
        shared: Option<&SharedFiles>,
    ) -> Result<()> {
        let existing = shared.and_then(|files| files.lock().get(&content).cloned());
        if existing.is_none_or(|existing| self.disk.link(&existing, &path).is_err()) {
            write()?;
            if let Some(files) = shared {
                files.lock().insert(content, path);
            }
        }
        Ok(())
    }

    /// Like [`FlushTicket::sync`] for the tickets of different logs, on up to `threads` threads.
    /// Hundreds of logs in one of `dirs` share up to three syncs, or on a temporary disk their
    /// `partition.metadata` and marker. No log may be renamed meanwhile. Returns the results in order.
    pub fn sync_all(tickets: &[&Self], dirs: &[&LogDir<D>], threads: usize) -> Vec<Result<()>> {
        let mut by_dir: BTreeMap<&Path, Vec<&Self>> = BTreeMap::new();
        for ticket in tickets {
            by_dir.entry(ticket.log_dir()).or_default().push(ticket);
        }
        by_dir.retain(|path, tickets| {
            let Some(dir) = dirs.iter().find(|dir| dir.path() == *path) else { return false };
            let Volume { lock, has_failed } = &dir.volume;
            // A failure does not show which log it affects, so each is synced alone from then on.
            let on_failure = |error: &LogError| {
                has_failed.store(true, Ordering::Relaxed);
                tracing::warn!(%error, "syncing each log separately");
            };
            tickets.len() >= MIN_LOGS_FOR_TREE_SYNC
                && !has_failed.load(Ordering::Relaxed)
                && tickets[0].disk.can_sync_tree(path)
                && Self::sync_tree(path, lock, tickets, threads).inspect_err(on_failure).is_ok()
        });
        let is_synced = |ticket: &Self| by_dir.contains_key(ticket.log_dir());
        let shared = (tickets.len() >= MIN_LOGS_FOR_TREE_SYNC).then(SharedFiles::default);
        map_in_parallel(tickets.to_vec(), threads, |ticket| {
            if is_synced(ticket) { Ok(()) } else { ticket.sync_sharing(shared.as_ref()) }
        })
    }

    /// The steps of [`FlushTicket::sync`], with one sync each for all files, renames and markers.
    /// Nothing is read back, because the volume remembers the write errors of closed files.
    fn sync_tree(dir: &Path, lock: &DynFile, tickets: &[&Self], threads: usize) -> Result<()> {
        let disk = &tickets[0].disk;
        let claims: Vec<_> = tickets.iter().map(|it| it.epochs.as_ref()?.begin()).collect();
        let manifests = tickets.iter().filter_map(|ticket| ticket.manifest.as_ref());
        let mut manifests =
            Vec::from_iter(manifests.filter_map(|write| Some((write, write.begin()?))));
        let work = tickets.iter().zip(claims.iter().map(Option::is_some)).collect();
        let staged =
            map_in_parallel(work, threads, |(ticket, is_claimed)| ticket.stage(is_claimed));
        let mut staged: Vec<Vec<Staged>> = staged.into_iter().collect::<Result<_>>()?;
        let writes = manifests.iter().map(|(write, _)| *write).collect();
        let staged_manifests = map_in_parallel(writes, threads, ManifestWrite::stage);
        staged.push(staged_manifests.into_iter().collect::<Result<_>>()?);
        disk.sync_tree(dir, lock.as_std()).at("sync", dir)?;
        let staged = staged.into_iter().flatten().collect();
        let renamed = map_in_parallel(staged, threads, |file: Staged| file.rename(disk));
        renamed.into_iter().collect::<Result<()>>()?;
        disk.sync_tree(dir, lock.as_std()).at("sync", dir)?;
        let markers =
            manifests.iter_mut().map(|(write, written)| (*write, &mut **written)).collect();
        let needs_sync =
            map_in_parallel(markers, threads, |(write, written)| write.advance_marker(written));
        if needs_sync.into_iter().collect::<Result<Vec<bool>>>()?.contains(&true) {
            disk.sync_tree(dir, lock.as_std()).at("sync", dir)?;
        }
        Ok(())
    }

    /// Writes the files that this flush replaces.
    fn stage(&self, writes_epochs: bool) -> Result<Vec<Staged>> {
        let topic_id = self.pending.and_then(|pending| pending.topic_id);
        let epochs = self.epochs.as_ref().filter(|_| writes_epochs);
        let contents = [
            (checkpoint::PARTITION_METADATA, topic_id.map(checkpoint::topic_id_text)),
            (checkpoint::LEADER_EPOCHS, epochs.map(EpochWrite::text)),
        ];
        if self.starts_manifest {
            create_marker(&self.disk, &self.dir, 0)?;
        }
        let mut staged = Vec::new();
        for (name, text) in contents {
            if let Some(text) = text {
                staged.push(Staged::write(&self.disk, &self.dir, name, text.as_bytes())?.1);
            }
        }
        Ok(staged)
    }

    fn log_dir(&self) -> &Path {
        self.dir.parent().unwrap_or(Path::new("."))
    }
}
