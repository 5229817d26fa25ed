//! Items for the other Highwater crates, with no compatibility promise.

use replication::bugs::HistoricalBug;

pub use crate::log::copied::{copied_epoch_at, has_lost_segments, plan_copied, set_copied};
pub use crate::log::damage::{
    check_first_batch, confirm_accepted_loss, damage, first_gap, keep_damaged_files,
    mark_unverified,
};
pub use crate::log::manifest_state::{
    ManifestWrite, Withdrawal, complete_manifest, durable_log_start, is_manifest_owed,
    is_manifest_stale, plan_withdrawal,
};
pub use crate::log::prefix::{
    adopt_prefix, is_epoch_lost, is_tiered, lost_prefix, mark_tiered, mark_untiered,
};
pub use crate::log::replace::{
    commit_copy, create_copy, flush_copy, is_copy_intact, replace_with_copy, restore_copy,
};
pub use crate::log::retention::{apply_retention, plan_retention};
pub use crate::log::scrub::{Scrub, Verdict, scrub_manifest};
pub use crate::log::tiered::{delete_local, expire_local, upload};
pub use crate::log::{Prefix, Retention, Upload, complete_epochs};
pub use crate::manifest::{ACCEPT_LOSS, disown_manifest};
pub use crate::remote::{Copied, Listing, RemoteError, RemoteLog, RemoteRecords, Tier, Writer};
pub use crate::reserve::adjust_reserve;
pub use crate::validation::confirmed_bytes;

/// The file without which a shortened log ends at the damage, even if the tier has later records (R07).
pub const REMOTE_COPY_CHECKPOINT: &str = crate::checkpoint::REMOTE_COPY;

/// Like [`crate::LogDir::load`], for a broker that has `log_dirs` and follows `rules`. If it `has_tier`,
/// a log without a manifest may be a tiered one that has lost its checkpoints (R07).
///
/// # Errors
/// A storage failure in any partition makes the whole directory unusable.
pub fn load_logs(
    dir: &crate::LogDir,
    options: crate::LoadOptions<'_>,
    log_dirs: &[std::path::PathBuf],
    has_tier: bool,
    rules: replication::Rules,
    now: replication::time::Now,
) -> Result<crate::log_dir::LoadedLogs, crate::LogDirError> {
    let mut startup = crate::log::Startup::new(!rules.has(HistoricalBug::DamageNotRepaired));
    (startup.has_tier, startup.prefers_manifest) = (has_tier, true);
    dir.load_logs(options, log_dirs, startup, now)
}

/// Keeps a partition's stray directory from being restored when its log is next created, if `rules`
/// restore none.
///
/// # Errors
/// A storage failure.
pub fn abandon_stray_under(
    dir: &crate::LogDir,
    (partition, topic_id): (&protocol::TopicPartition, protocol::Uuid),
    rules: replication::Rules,
    now: replication::time::Now,
) -> crate::Result<()> {
    match rules.has(HistoricalBug::StrayLogNotRestored) {
        true => dir.abandon_stray(partition, topic_id, now),
        false => Ok(()),
    }
}

/// Makes a log follow `rules` instead of Highwater's.
pub fn set_rules(log: &mut crate::Log, rules: replication::Rules) {
    log.rules = rules;
    keep_manifest_under(log, rules);
}

/// Makes a new log do without a manifest if `rules` have none.
pub fn keep_manifest_under(log: &mut crate::Log, rules: replication::Rules) {
    log.manifest.is_enabled &= !rules.has(HistoricalBug::DamageNotRepaired);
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

/// Whether damage to one file can be the cause of `error`, rather than a failed disk.
pub fn may_be_damage(error: &crate::LogError) -> bool {
    error.may_be_damage()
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
