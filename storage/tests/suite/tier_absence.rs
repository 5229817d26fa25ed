//! A remote tier that goes away between a check and a write (R08).

use std::io;
use std::path::Path;

use protocol::{Offset, TopicIdPartition, Uuid};
use storage::disk::{DirEntry, OpenMode};
use storage::internal::{self, Tier};
use storage::memory::SimDisk;
use storage::{Disk, DynDisk};

use crate::common::{now, partition};
use crate::tiered::{copy_all, list, sample, writer};

#[test]
fn r08_no_write_creates_a_tier_that_has_gone_away_meanwhile() {
    let (tier, mut log) = (SimDisk::new(), sample(&SimDisk::new()));
    copy_all(&tier, &mut log, 2).unwrap();
    let (end, listing) = (log.log_end_offset(), list(&tier));
    let upload = internal::upload(&mut log, Offset::ZERO, end, now(0)).unwrap().unwrap();
    tier.rename(Path::new("/tier"), Path::new("/away")).unwrap();
    let racing = Racing(tier.clone());
    let id = TopicIdPartition { topic_id: Uuid([7; 16]), topic_partition: partition() };
    let root = Tier { disk: DynDisk::new(racing), root: "/tier".into() };
    let listing = root.list(&id, Some(&listing), &|_| true, now(0)).unwrap();
    assert!(listing.copy(&upload, writer(3), None, now(0)).is_err());
    assert!(listing.claim_and_delete(writer(3), Offset::ZERO, |_, _| {}).is_err());
    assert!(!tier.exists(Path::new("/tier")).unwrap());
}

/// A disk on which the tier goes away just after each check that it exists.
#[derive(Clone, Debug)]
struct Racing(SimDisk);

impl Disk for Racing {
    type File = <SimDisk as Disk>::File;

    fn exists(&self, _: &Path) -> io::Result<bool> {
        Ok(true)
    }
    fn open(&self, path: &Path, mode: OpenMode) -> io::Result<Self::File> {
        self.0.open(path, mode)
    }
    fn list(&self, dir: &Path) -> io::Result<Vec<DirEntry>> {
        self.0.list(dir)
    }
    fn rename(&self, from: &Path, to: &Path) -> io::Result<()> {
        self.0.rename(from, to)
    }
    fn remove_file(&self, path: &Path) -> io::Result<()> {
        self.0.remove_file(path)
    }
    fn remove_dir(&self, path: &Path) -> io::Result<()> {
        self.0.remove_dir(path)
    }
    fn create_dir_all(&self, dir: &Path) -> io::Result<()> {
        self.0.create_dir_all(dir)
    }
    fn create_dir(&self, dir: &Path) -> io::Result<()> {
        self.0.create_dir(dir)
    }
    fn sync_dir(&self, dir: &Path) -> io::Result<()> {
        self.0.sync_dir(dir)
    }
}
