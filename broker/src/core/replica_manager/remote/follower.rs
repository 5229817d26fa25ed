//! Starts a follower from the remote tier (R04). Its log is replaced by an empty one that has the
//! epochs and producer state of the records in the tier. The replacement is atomic, as for T13.

use std::sync::Arc;
use std::time::Duration;

use fetcher::ReplicaError;
use protocol::{LeaderEpoch, Offset};
use replication::internal::{CopyProgress, CopySource, LocalLogStart};
use storage::internal::{damage, restore_copy};

use super::{Found, Query, ReadKey};
use crate::core::journal::EVENT_LOGGER;
use crate::core::partition::{LogCopy, Partition};
use crate::core::replica_manager::ReplicaManager;

/// Only bounds the arithmetic: a follower waits for as long as the tier takes.
const TIMEOUT: Duration = Duration::from_secs(86_400);

/// Restarts the log at `local`, with the records from `log_start` on in the tier. Until the tier has
/// been read this changes nothing, and the fetcher must call again once `is_restoring` ends.
/// Returns false if a leader has deleted the record before `local`.
pub(crate) fn restore(
    replicas: &ReplicaManager,
    partition: &Arc<Partition>,
    leader_epoch: LeaderEpoch,
    log_start: Offset,
    local: LocalLogStart,
) -> Result<bool, ReplicaError> {
    let name = &partition.id().topic_partition;
    // With older metadata, this replica would take tiering to be off and drop the remote records.
    if !replicas.tier_settings(partition).is_some_and(|settings| settings.is_enabled) {
        return Err(ReplicaError::NotNow("the topic is not tiered here yet".to_owned()));
    }
    let replica = partition.lock();
    let query = Query::Prefix(local.offset, local.previous_epoch);
    let key = ReadKey::new(partition, &replica, query);
    drop(replica);
    let unreadable = || ReplicaError::NotNow("cannot read the remote tier".to_owned());
    let remote = replicas.remote.as_ref().ok_or_else(unreadable)?;
    let prefix = match remote.take_read(&key, 0) {
        None => {
            remote.begin_read(&key, 0, TIMEOUT);
            return Ok(true);
        }
        Some(Found::Prefix(prefix)) if prefix.offset() == local.offset => prefix,
        // Only a leader's log start offset can divide a batch, and that one is abandoned.
        Some(Found::Prefix(_) | Found::DeletedBelow(_)) => return Ok(false),
        Some(_) => return Err(unreadable()),
    };
    replicas.change_copy(partition, leader_epoch, |slot| {
        let replica = partition.lock();
        let (dir, config) = (replica.log.dir().to_owned(), replica.log.config().clone());
        // A log that was once compacted keeps its removal offset (T13), unless it is damaged (D03).
        let reported = slot.take().map(|copy| copy.progress.source().compaction.removal_offset);
        let own = damage(&replica.log).is_none().then(|| replica.log.removal_offset());
        let removal = reported.max(own).unwrap_or_default();
        drop(replica);
        let (of, start) = ((name.clone(), config), (log_start, &prefix));
        let mut log = restore_copy(replicas.logs.disk(), &dir, of, start, replicas.now())?;
        storage::internal::keep_manifest_under(&mut log, replicas.logs.rules());
        let adopted = log.begin_adoption(leader_epoch, removal);
        adopted.write()?;
        log.complete_adoption(&adopted);
        let source = CopySource::unbounded(leader_epoch, local.offset, Offset::ZERO);
        *slot = Some(Box::new(LogCopy { log, progress: CopyProgress::new(source) }));
        Ok(())
    })?;
    tracing::info!(
        target: EVENT_LOGGER, node = %remote.node,
        "{name}: starting from the remote tier at offset {} (R04)", local.offset
    );
    Ok(true)
}
