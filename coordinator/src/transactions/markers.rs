//! Sends a marker to each partition of a prepared transaction, retries until all are written, then
//! records the completion.

use std::collections::BTreeSet;

use protocol::{ProducerEpoch, ProducerId};
use replication::time::Now;

use super::transaction::{TransactionState, TxnPartition};
use super::{TransactionShard, TxnShardOutput};

/// A marker to be written by the leader of its partition.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Marker {
    /// The transactional id.
    pub id: String,
    /// The producer whose transaction ends.
    pub producer_id: ProducerId,
    /// The producer epoch to write in the marker.
    pub producer_epoch: ProducerEpoch,
    /// Commit rather than abort.
    pub commit: bool,
    /// The destination partition.
    pub partition: TxnPartition,
    /// Whether ending the transaction bumped the epoch (transaction version 2).
    pub raises_epoch: bool,
}

/// The result of sending a marker.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum MarkerOutcome {
    /// The marker was written or is no longer needed.
    Done,
    /// The marker may not have been written and must be retried.
    Retry,
    /// The leader knows a newer coordinator or producer epoch. This coordinator should soon learn
    /// of it too. Otherwise the marker is retried, so that the transaction cannot hang.
    Fenced,
}

/// The markers of one transaction.
#[derive(Debug, Default)]
pub(super) struct Markers {
    /// Partitions whose marker is not yet written.
    remaining: BTreeSet<TxnPartition>,
    /// The subset of `remaining` with no request in flight.
    unsent: BTreeSet<TxnPartition>,
}

impl TransactionShard {
    /// Starts sending markers once the prepare record is committed.
    pub(super) fn begin_markers(&mut self, id: &str, now: Now, output: &mut TxnShardOutput) {
        if let Some(entry) = self.entries.get_mut(id) {
            let remaining = entry.current.partitions.clone();
            entry.markers = Some(Markers { unsent: remaining.clone(), remaining });
            self.advance_markers(id, now, output);
        }
    }

    /// Sends unsent markers, or writes the completion record if none remain.
    pub(super) fn advance_markers(&mut self, id: &str, now: Now, output: &mut TxnShardOutput) {
        let Some(entry) = self.entries.get_mut(id) else { return };
        let Some(markers) = &mut entry.markers else { return };
        let current = &entry.current;
        let commit = current.state == TransactionState::PrepareCommit;
        for partition in std::mem::take(&mut markers.unsent) {
            output.markers.push(Marker {
                id: id.to_owned(),
                producer_id: current.producer_id,
                producer_epoch: current.producer_epoch,
                commit,
                partition,
                raises_epoch: current.raises_epoch,
            });
        }
        if markers.remaining.is_empty() && !entry.is_writing {
            let next = current.completed(now.wall_clock_ms);
            self.write(id, next, None, output);
        }
    }

    /// Handles the result of sending a marker.
    pub fn handle_marker(
        &mut self,
        marker: &Marker,
        outcome: MarkerOutcome,
        now: Now,
    ) -> TxnShardOutput {
        let mut output = TxnShardOutput::default();
        let Some(entry) = self.entries.get_mut(&marker.id) else { return output };
        let is_current = entry.current.producer_id == marker.producer_id
            && entry.current.producer_epoch == marker.producer_epoch;
        let Some(markers) = entry.markers.as_mut().filter(|_| is_current) else { return output };
        match outcome {
            MarkerOutcome::Done => {
                markers.remaining.remove(&marker.partition);
                if markers.remaining.is_empty() {
                    self.advance_markers(&marker.id, now, &mut output);
                }
            }
            MarkerOutcome::Retry | MarkerOutcome::Fenced => {
                let pause = match outcome {
                    MarkerOutcome::Fenced => self.config.fenced_pause,
                    _ => self.config.retry_pause,
                };
                if markers.remaining.contains(&marker.partition) {
                    markers.unsent.insert(marker.partition.clone());
                    let at = now.monotonic + pause;
                    let next = self.retries.entry(marker.id.clone()).or_insert(at);
                    *next = at.min(*next);
                }
            }
        }
        output
    }
}
