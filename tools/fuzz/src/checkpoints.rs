//! The small files of a log directory: checkpoints, identity files and producer snapshots. What is
//! read must read back the same after it is written.

use std::path::Path;

use replication::producer_state::snapshot;
use storage::Disk;
use storage::checkpoint::{
    self, CLEAN_SHUTDOWN, HIGH_WATERMARKS, LEADER_EPOCHS, META_PROPERTIES, PARTITION_METADATA,
};
use storage::memory::SimDisk;

pub(crate) fn run(input: &[u8]) {
    let (disk, dir) = (&SimDisk::new(), Path::new("/data"));
    disk.create_dir_all(dir).expect("a directory");
    for name in
        [HIGH_WATERMARKS, LEADER_EPOCHS, PARTITION_METADATA, META_PROPERTIES, CLEAN_SHUTDOWN]
    {
        checkpoint::write_atomically(disk, dir, name, input).expect("a file");
    }
    if let Ok(offsets) = checkpoint::read_offsets(disk, dir, HIGH_WATERMARKS) {
        checkpoint::write_offsets(disk, dir, HIGH_WATERMARKS, &offsets).expect("written");
        assert_eq!(checkpoint::read_offsets(disk, dir, HIGH_WATERMARKS).ok(), Some(offsets));
    }
    if let Ok(epochs) = checkpoint::read_leader_epochs(disk, dir) {
        checkpoint::write_leader_epochs(disk, dir, &epochs).expect("written");
        assert_eq!(checkpoint::read_leader_epochs(disk, dir).ok(), Some(epochs));
    }
    let _ = checkpoint::read_topic_id(disk, dir);
    let _ = checkpoint::read_meta_properties(disk, dir);
    let _ = checkpoint::read_clean_shutdown(disk, dir);

    // Correct the snapshot's checksum, which mutations would rarely get right.
    let mut bytes = input.to_vec();
    if let Some(crc) = input.get(6..).map(crc32c::crc32c) {
        bytes[2..6].copy_from_slice(&crc.to_be_bytes());
    }
    let _ = snapshot::decode(&bytes);
}

pub(crate) fn seeds() -> Vec<Vec<u8>> {
    let names = [
        HIGH_WATERMARKS,
        META_PROPERTIES,
        CLEAN_SHUTDOWN,
        "transfers-0/leader-epoch-checkpoint",
        "transfers-0/partition.metadata",
        "transfers-0/00000000000000000036.snapshot",
    ];
    names.iter().map(|name| crate::testdata(&format!("golden/logdir/{name}"))).collect()
}
