//! Appends transaction markers as the partition leader and acknowledges them once committed (X03).

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use protocol::{ErrorCode, TopicPartition, Uuid};
use replication::time::Now;
use storage::{LeaderAppend, LeaderAppendOptions};

use super::ReplicaManager;
use super::append::{Appended, ProduceOutcome, not_admitted};
use super::delayed::{DelayedProduce, WaitingProduce};
use crate::core::partition::{Partition, TransactionEnd};

/// A marker's partition, the transaction that it ends, and its encoded batch.
pub type MarkerEntry = (TopicPartition, TransactionEnd, Bytes);

/// Receives each marker's result, in entry order.
pub type MarkersWritten = Box<dyn FnOnce(Vec<ErrorCode>) + Send>;

impl ReplicaManager {
    /// Appends the markers and calls `reply` once each has committed, failed or timed out.
    pub fn append_markers(
        self: &Arc<Self>,
        entries: Vec<MarkerEntry>,
        timeout: Duration,
        reply: MarkersWritten,
    ) {
        let now = self.now();
        let mut outcomes = Vec::with_capacity(entries.len());
        let mut waiting = Vec::new();
        for (name, ending, bytes) in &entries {
            let found = self.partition(name, Uuid::ZERO);
            let appended = found
                .map_err(|missing| ProduceOutcome::refused(missing.code(), None))
                .and_then(|at| Ok((self.append_marker(&at, *ending, bytes, now)?, at)));
            match appended {
                Ok((appended, partition)) => {
                    waiting.push(WaitingProduce::new(outcomes.len(), partition, &appended, -1));
                    outcomes.push(appended.outcome);
                }
                Err(refused) => outcomes.push(refused),
            }
        }
        let on_done = Box::new(move |outcomes: Vec<ProduceOutcome>| {
            reply(outcomes.into_iter().map(|outcome| outcome.error).collect());
        });
        // Marker writes are never cancelled.
        drop(self.acknowledge(DelayedProduce::new(waiting, outcomes, on_done), timeout, now));
    }

    fn append_marker(
        &self,
        partition: &Arc<Partition>,
        ending: TransactionEnd,
        bytes: &Bytes,
        now: Now,
    ) -> Result<Appended, ProduceOutcome> {
        let metadata = self.metadata();
        let mut replica = partition.lock();
        let log_start = replica.log.log_start_offset();
        replica.state.check_produce(-1).map_err(|error| not_admitted(&error, log_start))?;
        let epoch = replica.state.leader_epoch();
        // Invalidate verification first, so that it ends even if the append fails.
        replica.begin_marker(ending).map_err(|error| ProduceOutcome::refused(error, None))?;
        let options = LeaderAppendOptions::COORDINATOR;
        let appended = match replica.log.append_as_leader(bytes, epoch, options, now) {
            Ok(LeaderAppend::Appended(info)) => info,
            Ok(LeaderAppend::Duplicate(_)) => {
                return Err(ProduceOutcome::refused(ErrorCode::UnknownServerError, None));
            }
            Err(error) => {
                drop(replica);
                return Err(self.append_failed(partition, &error));
            }
        };
        let wakeups = self.notify_followers(partition, &mut replica, &appended, &metadata, now);
        let awaits_flush = replica.log.is_flush_owed();
        drop(replica);
        partition.counts().on_appended(appended.record_count, appended.size_bytes);
        let wakeups = wakeups.map_err(|error| self.append_failed(partition, &error))?;
        self.apply_deferred(partition, wakeups);
        let outcome = ProduceOutcome::appended(appended.base_offset, log_start);
        Ok(Appended { outcome, epoch, required: appended.last_offset.next(), awaits_flush })
    }
}
