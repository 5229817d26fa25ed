//! What a broker reports about its logs, so that the controller can choose a leader when no replica
//! is known to have every committed record (C09).
//!
//! The reports travel as Protocol Buffers in a tagged field of BrokerHeartbeat. Every heartbeat
//! repeats them, so a new active controller needs no stored state. Changes must be additive.

use std::hash::{Hash, Hasher};

use prost::Message;
use protocol::UnknownTaggedField;
use protocol::messages::BrokerHeartbeatRequest;
use protocol::types::{LeaderEpoch, Offset, TopicId, Uuid};
use replication::epoch_cache::{EpochEndOffset, EpochEntry, LeaderEpochCache};

use crate::records::{Id, uuid_of};

/// Far above the tags that Kafka assigns, which count up from 0.
pub(crate) const TAG: u32 = 10_000;
const INTACT_INCARNATIONS_TAG: u32 = TAG + 10;
/// The number of most recent epochs in a report.
const MAX_EPOCHS: usize = 8;

/// The tagged field with which a registration lists the broker's earlier incarnations of which no write
/// has been lost. It has their ids, one after another.
pub fn intact_incarnations_field(incarnations: &[Uuid]) -> Option<UnknownTaggedField> {
    let data: Vec<u8> = incarnations.iter().flat_map(|incarnation| incarnation.0).collect();
    (!data.is_empty())
        .then(|| UnknownTaggedField { tag: INTACT_INCARNATIONS_TAG, data: data.into() })
}

/// Whether a registration with these fields lists `incarnation` as intact.
pub(crate) fn lists_as_intact(fields: &[UnknownTaggedField], incarnation: Uuid) -> bool {
    let field = fields.iter().find(|field| field.tag == INTACT_INCARNATIONS_TAG);
    field.is_some_and(|field| field.data.as_chunks().0.contains(&incarnation.0))
}

/// The log reports in one heartbeat.
#[derive(Clone, PartialEq, Message)]
#[non_exhaustive]
pub struct LogReports {
    /// Replicas that could be elected, but whose logs were not found at startup.
    #[prost(message, repeated, tag = "1")]
    pub missing: Vec<PartitionKey>,
    /// The logs of leaderless partitions.
    #[prost(message, repeated, tag = "2")]
    pub logs: Vec<LogReport>,
    /// Replicas whose logs are damaged, and that are in the ISR or ELR with another (D03).
    #[prost(message, repeated, tag = "3")]
    pub(crate) damaged: Vec<DamageReport>,
}

/// A damaged replica. A delayed report must not affect it after its repair, so it names the state of the
/// partition to which it applies.
#[derive(Clone, Copy, PartialEq, Message)]
pub(crate) struct DamageReport {
    #[prost(message, required, tag = "1")]
    pub(crate) partition: PartitionKey,
    #[prost(int32, tag = "2")]
    pub(crate) partition_epoch: i32,
}

impl LogReports {
    /// Adds the reports to a heartbeat.
    pub fn attach_to(&self, heartbeat: &mut BrokerHeartbeatRequest) {
        let data = self.encode_to_vec().into();
        heartbeat.unknown_tagged_fields.push(UnknownTaggedField { tag: TAG, data });
    }

    /// The reports in a heartbeat. `None` if the broker's version predates them.
    pub fn of(heartbeat: &BrokerHeartbeatRequest) -> Option<Result<Self, prost::DecodeError>> {
        let field = heartbeat.unknown_tagged_fields.iter().find(|field| field.tag == TAG)?;
        Some(Self::decode(&field.data[..]))
    }
}

/// Identifies a partition.
#[derive(Clone, Copy, PartialEq, Message)]
pub struct PartitionKey {
    #[prost(message, optional, tag = "1")]
    topic_id: Option<Id>,
    #[prost(int32, tag = "2")]
    index: i32,
}

impl PartitionKey {
    /// The key of a topic's partition.
    pub fn new(topic_id: TopicId, index: i32) -> Self {
        PartitionKey { topic_id: Some(topic_id.into()), index }
    }

    pub(crate) fn get(&self) -> (TopicId, i32) {
        (uuid_of(&self.topic_id), self.index)
    }
}

#[derive(Clone, Copy, PartialEq, Message)]
struct EpochStart {
    #[prost(int32, tag = "1")]
    epoch: i32,
    #[prost(int64, tag = "2")]
    start_offset: i64,
}

/// The end of one replica's log. It cannot change until the partition has a new leader epoch.
#[derive(Clone, PartialEq, Message)]
pub struct LogReport {
    #[prost(message, required, tag = "1")]
    partition: PartitionKey,
    /// The leaderless epoch in which the report was taken.
    #[prost(int32, tag = "2")]
    leader_epoch: i32,
    #[prost(int64, tag = "3")]
    log_end: i64,
    #[prost(int64, tag = "4")]
    high_watermark: i64,
    /// The latest epochs that contain records, oldest first.
    #[prost(message, repeated, tag = "5")]
    epochs: Vec<EpochStart>,
    /// The epoch of the last record, if all records have been deleted.
    #[prost(int32, optional, tag = "6")]
    last_deleted_epoch: Option<i32>,
    /// The first offset that the log lacks, although it has later ones.
    #[prost(int64, optional, tag = "7")]
    pub(crate) gap: Option<i64>,
}

impl LogReport {
    /// Describes a log with this epoch cache, while its partition is leaderless in `leader_epoch`.
    pub fn new(
        partition: PartitionKey,
        leader_epoch: LeaderEpoch,
        epochs: &[EpochEntry],
        high_watermark: Offset,
        log_end: Offset,
    ) -> Self {
        let written = &epochs[..epochs.partition_point(|entry| entry.start_offset < log_end)];
        let latest = written[written.len().saturating_sub(MAX_EPOCHS)..].iter().map(|entry| {
            EpochStart { epoch: entry.epoch.get(), start_offset: entry.start_offset.get() }
        });
        LogReport {
            partition,
            leader_epoch: leader_epoch.get(),
            log_end: log_end.get(),
            high_watermark: high_watermark.get(),
            epochs: latest.collect(),
            last_deleted_epoch: None,
            gap: None,
        }
    }

    /// Adds the epoch of the last record, for a log whose records have all been deleted.
    #[must_use]
    pub fn with_last_deleted_epoch(self, epoch: Option<LeaderEpoch>) -> Self {
        LogReport { last_deleted_epoch: epoch.map(LeaderEpoch::get), ..self }
    }

    /// Whether this log has a gap, and `other` may have every committed record. A log that is known
    /// to be stale would lose more than the gap.
    pub(crate) fn has_gap_filled_by(&self, other: &LogReport) -> bool {
        let committed = self.epochs.iter().rfind(|entry| entry.start_offset < self.high_watermark);
        let epochs = committed.zip(other.last_epoch());
        other.gap.is_none()
            && self.gap.is_some_and(|gap| other.log_end >= self.high_watermark.max(gap))
            && epochs.is_none_or(|(ours, theirs)| theirs >= ours.epoch)
    }

    /// Whether this log lacks the last record that `other` has deleted. That record was committed,
    /// so nothing that this log has from its offset on is. A high watermark past that offset shows
    /// that an unclean election has replaced the record.
    pub(crate) fn lacks_deleted_record_of(&self, other: &LogReport) -> bool {
        let epochs = self.last_epoch().zip(other.last_deleted_epoch);
        epochs.is_some_and(|(ours, theirs)| ours < theirs) && self.high_watermark < other.log_end
    }

    /// See [`crate::internal::hash_state`].
    pub(crate) fn hash<H: Hasher>(&self, hasher: &mut H, on_epoch: fn(&mut H, LeaderEpoch)) {
        let Self {
            partition: _,
            leader_epoch: _,
            log_end,
            high_watermark,
            epochs,
            last_deleted_epoch,
            gap,
        } = self;
        gap.iter().for_each(|gap| gap.hash(hasher));
        (log_end, high_watermark, epochs.len()).hash(hasher);
        for entry in epochs {
            entry.start_offset.hash(hasher);
            on_epoch(hasher, LeaderEpoch(entry.epoch));
        }
        on_epoch(hasher, last_deleted_epoch.map_or(LeaderEpoch::NONE, LeaderEpoch));
    }

    pub(crate) fn partition(&self) -> (TopicId, i32) {
        self.partition.get()
    }

    pub(crate) fn leader_epoch(&self) -> LeaderEpoch {
        LeaderEpoch(self.leader_epoch)
    }

    /// Whether the log has never held a record.
    pub(crate) fn is_empty(&self) -> bool {
        self.log_end <= 0
    }

    /// The log end offset.
    pub(crate) fn end(&self) -> Offset {
        Offset(self.log_end)
    }

    /// `None` if the log has no records.
    pub(crate) fn last_epoch(&self) -> Option<i32> {
        self.epochs.last().map(|entry| entry.epoch)
    }

    /// Whether this log has an earlier last epoch than `other`, or else a lower end. If either has no
    /// epoch, only the ends count. This is not transitive, so it cannot order more than two logs.
    fn is_behind(&self, other: &LogReport) -> bool {
        match self.last_epoch().zip(other.last_epoch()) {
            Some((ours, theirs)) => (ours, self.log_end) < (theirs, other.log_end),
            None => self.log_end < other.log_end,
        }
    }

    /// Whether this log is known to have all of `other`'s records that can be committed.
    pub(crate) fn may_replace(&self, other: &LogReport) -> bool {
        // Without an epoch to compare, only the high watermark shows that the logs agree.
        let is_comparable = other.last_epoch().or(other.last_deleted_epoch).is_some();
        !self.is_behind(other)
            && !self.is_abandoned_branch_of(other)
            && (is_comparable || self.high_watermark >= other.log_end)
    }

    /// Whether this log has a higher epoch than `leader`'s only because of records that are not
    /// known to be committed and that conflict with `leader`'s.
    ///
    /// A leader commits records of earlier epochs without writing one of its own, so a deposed
    /// leader's abandoned records can have a higher epoch than the committed ones.
    pub(crate) fn is_abandoned_branch_of(&self, leader: &LogReport) -> bool {
        self.branch_point(leader).is_some()
    }

    /// Whether this log is an abandoned branch of `other`, and conflicts with its committed records.
    pub(crate) fn conflicts_with_committed(&self, other: &LogReport) -> bool {
        self.branch_point(other).is_some_and(|shared| {
            let theirs = other.epoch_end(shared.epoch).end_offset;
            let offset = if theirs < Offset::ZERO {
                shared.end_offset
            } else {
                theirs.min(shared.end_offset)
            };
            offset.get() < other.high_watermark
        })
    }

    /// The end of this log's last epoch that `other` can have, if this is an abandoned branch of that.
    fn branch_point(&self, other: &LogReport) -> Option<EpochEndOffset> {
        let last_epoch = other.last_epoch().or(other.last_deleted_epoch);
        let epoch = last_epoch.filter(|epoch| Some(*epoch) < self.last_epoch())?;
        let shared = self.epoch_end(LeaderEpoch(epoch));
        let extends = shared.epoch.get() == epoch && shared.end_offset.get() >= other.log_end;
        (!extends && self.high_watermark <= shared.end_offset.get()).then_some(shared)
    }

    fn epoch_end(&self, epoch: LeaderEpoch) -> EpochEndOffset {
        let cache = LeaderEpochCache::from_entries(self.epochs.iter().map(|entry| EpochEntry {
            epoch: LeaderEpoch(entry.epoch),
            start_offset: Offset(entry.start_offset),
        }));
        cache.end_offset_for(epoch, Offset(self.log_end))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn c09_a_log_with_a_gap_gives_way_only_to_one_that_may_be_complete() {
        let log = |epoch, end, gap| {
            let epochs = [EpochEntry { epoch: LeaderEpoch(epoch), start_offset: Offset::ZERO }];
            let key = PartitionKey::new(TopicId::ZERO, 0);
            LogReport {
                gap,
                ..LogReport::new(key, LeaderEpoch(2), &epochs, Offset(end - 1), Offset(end))
            }
        };
        let others = [log(1, 14, None), log(1, 13, None), log(0, 14, None), log(1, 14, Some(4))];
        let filled = others.map(|other| log(1, 15, Some(4)).has_gap_filled_by(&other));
        assert_eq!(filled, [true, false, false, false]);
    }
}
