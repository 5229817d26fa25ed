//! Items for the other Highwater crates, with no compatibility promise.

pub use crate::log::copied::{copied_epoch_at, has_lost_segments, plan_copied, set_copied};
pub use crate::log::gap::first_gap;
pub use crate::log::prefix::{
    adopt_prefix, is_epoch_lost, is_tiered, lost_prefix, mark_tiered, mark_untiered,
};
pub use crate::log::replace::{
    commit_copy, create_copy, flush_copy, is_copy_intact, replace_with_copy, restore_copy,
};
pub use crate::log::tiered::{delete_local, expire_local, upload};
pub use crate::log::{Prefix, Retention, Upload, complete_epochs};
pub use crate::remote::{Copied, Listing, RemoteError, RemoteLog, RemoteRecords, Tier, Writer};

/// The file without which a shortened log ends at the damage, even if the tier has later records (R07).
pub const REMOTE_COPY_CHECKPOINT: &str = crate::checkpoint::REMOTE_COPY;

/// Like [`crate::LogDir::load`]. On a broker that `has_tier`, any log may be a tiered one that has lost its
/// checkpoints, so the indexes of all are rebuilt (R07).
///
/// # Errors
/// A storage failure in any partition makes the whole directory unusable.
pub fn load_logs(
    dir: &crate::LogDir,
    options: crate::LoadOptions<'_>,
    has_tier: bool,
    now: replication::time::Now,
) -> Result<crate::log_dir::LoadedLogs, crate::LogDirError> {
    dir.load_logs(options, has_tier, now)
}

/// Keeps a partition's stray directory from being restored when its log is next created.
///
/// # Errors
/// A storage failure.
pub fn abandon_stray(
    dir: &crate::LogDir,
    id: &protocol::TopicIdPartition,
    now: replication::time::Now,
) -> crate::Result<()> {
    dir.abandon_stray(id, now)
}

/// Makes a log follow `rules` instead of Highwater's.
pub fn set_rules(log: &mut crate::Log, rules: replication::Rules) {
    log.rules = rules;
}

/// Marks a disk whose data is deleted when its cluster stops, so that flushes do not read it back.
#[must_use]
pub fn mark_temporary(disk: crate::DynDisk) -> crate::DynDisk {
    disk.into_temporary()
}

/// The segment file that was deleted from outside, if that is the cause of `error`. The operation
/// had no effect, and the rest of the log is usable.
pub fn missing_file(error: &crate::LogError) -> Option<&std::path::Path> {
    error.missing_file()
}

/// Fails the writeback of the unsynced bytes at `path`. As on Linux, the next sync reports that,
/// unless the file is closed first.
///
/// # Errors
/// There is no such file.
pub fn fail_writeback(
    disk: &crate::memory::SimDisk,
    path: &std::path::Path,
) -> std::io::Result<()> {
    disk.fail_writeback(path)
}

/// Lets the records of `log` below `end` survive a power loss, without the log's knowledge.
///
/// # Errors
/// `end` is out of range, or a storage failure.
pub fn write_back(
    disk: &crate::memory::SimDisk,
    log: &crate::Log,
    end: protocol::Offset,
) -> crate::Result<()> {
    let end = log.offset_metadata(end)?;
    for base in log.segment_base_offsets().filter(|base| *base <= end.segment_base_offset) {
        let len = if base == end.segment_base_offset { end.position as usize } else { usize::MAX };
        disk.write_back(&log.dir().join(crate::files::file_name(base, crate::files::LOG)), len);
    }
    Ok(())
}

/// Whether `error` only reports that the log is waiting for its repair.
pub fn is_awaiting_repair(error: &crate::LogError) -> bool {
    matches!(error, crate::LogError::Storage { action: crate::log::ACCESS_INTERRUPTED, .. })
}
