//! Changes to the remote tier: its creation, claims, copies and deletions.

use std::path::{Path, PathBuf};

use protocol::{LeaderEpoch, Offset};
use replication::time::Now;

use super::{Entry, Kind, Listing, RemoteError, RemoteLog, Tier, rules};
use crate::disk::{DirEntry, Disk, OpenMode};
use crate::error::{IoContext, Result};
use crate::log::{MANIFEST, RemoteSegment, Upload};
use crate::own_files::{Own, copy_layout, remove_own_dir};
use crate::segment::remove_if_exists;
use crate::{checkpoint, files};

/// An empty file in the root, which distinguishes the tier from an empty mount point.
const MARKER: &str = "highwater-tier";
/// Keeps a store that damages every copy from filling up.
const MAX_ATTEMPTS: u32 = 8;

/// A replica that changes the tier.
#[derive(Clone, Copy, Debug)]
pub struct Writer {
    /// Its id, which the cluster's metadata has recorded.
    pub id: i64,
    /// The partition's leader epoch.
    pub epoch: LeaderEpoch,
}

/// A segment that has been written, but that nobody sees before [`Listing::commit`].
#[derive(Debug)]
pub struct Copied {
    /// Where it will be.
    pub path: PathBuf,
    /// Its end offset.
    pub end: Offset,
    /// A bound on the timestamps of the log up to there, if one is known.
    pub timestamp_ms: Option<i64>,
}

/// The layout of a [`Tier::topic_dir`].
fn topic_layout(entry: &DirEntry) -> Option<Own> {
    (entry.is_dir && entry.name.parse::<u32>().is_ok()).then_some(Own::Dir(partition_layout))
}

/// The layout of a partition's directory in the tier.
fn partition_layout(entry: &DirEntry) -> Option<Own> {
    match (Entry::parse(&entry.name)?.kind.is_segment(), entry.is_dir) {
        (true, true) => Some(Own::Dir(copy_layout)),
        (false, false) => Some(Own::File),
        _ => None,
    }
}

impl Tier {
    fn require(&self, path: &Path) -> Result<(), RemoteError> {
        let exists = self.disk.exists(path).at("stat", path)?;
        exists.then_some(()).ok_or_else(|| RemoteError::Unavailable(path.to_owned()))
    }

    /// Fails if the tier's directory is away.
    pub fn check_present(&self) -> Result<(), RemoteError> {
        self.require(&self.root.join(MARKER))
    }

    /// Removes a [`Tier::topic_dir`]. Returns false if there is none.
    pub fn delete_topic(&self, dir: &Path) -> Result<bool> {
        let exists = self.disk.exists(dir).at("stat", dir)?;
        remove_own_dir(&self.disk, dir, topic_layout).map(|()| exists)
    }

    /// Creates an empty file, and syncs this many of the directories above it.
    fn create_file(&self, dir: &Path, name: &str, levels: usize) -> Result<()> {
        let path = dir.join(name);
        self.disk.open(&path, OpenMode::Create).at("create", &path)?;
        dir.ancestors().take(levels).try_for_each(|dir| self.disk.sync_dir(dir).at("sync", dir))
    }
}

impl Listing {
    /// Fails if the tier is away, or the directory of a partition that `has_records` there (R08).
    /// Creates the tier if it `is_unused`. A claim also proves that this is the tier.
    pub fn open_tier(
        &self,
        has_records: bool,
        is_unused: impl Fn() -> bool,
    ) -> Result<(), RemoteError> {
        match self.tier.check_present() {
            Err(RemoteError::Unavailable(_)) if !self.claims.is_empty() || is_unused() => {
                let Tier { disk, root } = &self.tier;
                disk.create_dir_all(root).at("create", root)?;
                self.tier.create_file(root, MARKER, 2)?;
            }
            checked => checked?,
        }
        // The tier may have returned only after it was listed.
        if has_records && !self.exists {
            return Err(RemoteError::Unavailable(self.dir.clone()));
        }
        Ok(())
    }

    /// Claims the directory for a leader, and deletes the segments that end at or below `start` and the
    /// remains of interrupted work. `on_deleted` gets each path, and whether it was a whole segment.
    pub fn claim_and_delete(
        &self,
        leader: Writer,
        start: Offset,
        on_deleted: impl Fn(&Path, bool),
    ) -> Result<(), RemoteError> {
        let (disk, dir) = (&self.tier.disk, &self.dir);
        let claim = format!("{}-{start}-{}.leader", leader.epoch, leader.id);
        if !self.entries.contains_key(&claim) {
            self.tier.check_present()?;
            // The tier can go away at any moment, and no write may then create it again.
            for missing in dir.parent().into_iter().chain([&**dir]).filter(|_| !self.exists) {
                disk.create_dir(missing).at("create", missing)?;
            }
            self.tier.create_file(dir, &claim, if self.claims.is_empty() { 3 } else { 1 })?;
        }
        for (name, entry) in &self.entries {
            match entry.kind {
                _ if !rules::is_obsolete(entry, leader, start) => {}
                Kind::Claim | Kind::CopyRequest => drop(remove_if_exists(disk, &dir.join(name))?),
                Kind::Deleting => remove_own_dir(disk, &dir.join(name), copy_layout)?,
                Kind::Segment | Kind::Copying => {
                    // The rename comes first, so that nobody reads or commits a part of it.
                    let path = dir.join(name);
                    let deleted = path.with_extension(files::DELETED);
                    remove_own_dir(disk, &deleted, copy_layout)?;
                    disk.rename(&path, &deleted).at("rename", &path)?;
                    on_deleted(&path, entry.kind == Kind::Segment);
                    self.sync()?;
                    remove_own_dir(disk, &deleted, copy_layout)?;
                }
            }
        }
        Ok(())
    }

    /// Withdraws the claims that a leader's whole `log` refutes, for that history only. The segments of
    /// one that an unclean election has abandoned stay deleted.
    pub fn withdraw_claims(&self, leader: Writer, log: &RemoteLog<'_>) -> Result<()> {
        for (name, claim) in self.entries.iter().filter(|(_, entry)| entry.kind == Kind::Claim) {
            let Some(withdrawals) = log.withdrawals(claim) else { continue };
            let histories = withdrawals.iter().map(|(end, epoch)| format!("-{end}-{epoch}"));
            let (histories, end) = (String::from_iter(histories), claim.offsets.end);
            let withdrawn = format!("{}-{end}-{}{histories}.leader", claim.epoch, leader.id);
            let path = self.dir.join(name);
            self.tier.disk.rename(&path, &self.dir.join(withdrawn)).at("rename", &path)?;
        }
        Ok(())
    }

    /// Asks the followers for copies if the tier lacks the end of a leader's `remote` records. They
    /// notice only a gap before a later segment by themselves.
    pub fn request_copies(
        &self,
        leader: Writer,
        remote: &RemoteLog<'_>,
    ) -> Result<(), RemoteError> {
        let name = format!("{}-{}-{}.missing", leader.epoch, remote.to, leader.id);
        if remote.end().unwrap_or(remote.from) < remote.to && !self.entries.contains_key(&name) {
            self.tier.require(&self.dir)?;
            self.tier.create_file(&self.dir, &name, 0)?;
        }
        Ok(())
    }

    /// Makes the listed segments durable. A replica does this before it deletes its own.
    pub fn sync(&self) -> Result<()> {
        self.tier.disk.sync_dir(&self.dir).at("sync", &self.dir)
    }

    /// Copies a segment, and reads it back. `earlier_ms` bounds the timestamps of the log below it.
    /// Fails if the local segment is corrupt or gone.
    pub fn copy(
        &self,
        upload: &Upload,
        Writer { id, epoch }: Writer,
        earlier_ms: Option<i64>,
        now: Now,
    ) -> Result<Copied, RemoteError> {
        let (disk, base, end) = (&self.tier.disk, upload.prefix.offset(), upload.end);
        let name = |attempt| format!("{:020}-{:020}-{epoch}-{attempt}-{id}", base.get(), end.get());
        let unused = (1..=MAX_ATTEMPTS).map(name).find(|name| !self.entries.contains_key(name));
        let exhausted = || RemoteError::Unreadable(format!("every copy of {} is damaged", name(1)));
        let path = self.dir.join(unused.ok_or_else(exhausted)?);
        let temporary = path.with_extension(files::TEMPORARY);
        self.tier.require(&self.dir)?;
        upload.write(disk, temporary.clone(), now)?;
        let mut manifest = RemoteSegment::load(disk, temporary.clone(), (base, end), now)?.manifest;
        manifest.earlier_timestamp_ms = earlier_ms;
        manifest.copied_at_ms = earlier_ms.is_none().then_some(now.wall_clock_ms);
        checkpoint::write_json(disk, &temporary, MANIFEST, &manifest)?;
        let timestamp_ms = earlier_ms.map(|earlier| earlier.max(manifest.timestamp_ms));
        Ok(Copied { path, end, timestamp_ms })
    }

    /// Adds a copy to the tier. Even a deposed leader may do this, unless its successor has removed it.
    pub fn commit(&self, copied: &Copied) -> Result<(), RemoteError> {
        self.tier.check_present()?;
        let temporary = copied.path.with_extension(files::TEMPORARY);
        Ok(self.tier.disk.rename(&temporary, &copied.path).at("rename", &temporary)?)
    }
}
