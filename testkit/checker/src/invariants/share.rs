//! Share group invariants (INV-S1 to INV-S6): the checker's inputs, and its state for each share
//! partition.
//!
//! `delivery` checks requests and responses, without regard to what a broker believes. `progress`
//! checks the offsets that leaders and coordinators report against those messages and the log.
//!
//! Acquisitions are not stored, so a deposed leader can still deliver a record that its successor
//! has delivered or seen accepted. Messages are therefore compared in leader epoch order.

mod delivery;
mod progress;

use std::collections::BTreeMap;
use std::ops::Range;
use std::time::Duration;

use protocol::{LeaderEpoch, NodeId, Offset, TopicIdPartition};
use replication::time::Instant;

use super::partition::PartitionTracker;
use super::{Checker, Violation};
use delivery::{Hold, Request};

/// What a member does with a record. The values are those on the wire.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
#[non_exhaustive]
pub enum AcknowledgeType {
    /// The offset has no record for the application.
    Gap = 0,
    /// The record was processed.
    Accept = 1,
    /// The record may be delivered again.
    Release = 2,
    /// The record must not be delivered again.
    Reject = 3,
    /// The lock starts again.
    Renew = 4,
}

impl AcknowledgeType {
    /// The type with this value on the wire.
    pub fn from_code(code: i8) -> Option<Self> {
        let all = [Self::Gap, Self::Accept, Self::Release, Self::Reject, Self::Renew];
        all.into_iter().find(|kind| *kind as i8 == code)
    }
}

/// The configuration of a share group, which must not change during a run.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
#[non_exhaustive]
pub struct ShareGroupFacts {
    /// `share.record.lock.duration.ms`.
    pub lock_duration: Duration,
    /// `share.delivery.count.limit`.
    pub delivery_count_limit: usize,
    /// Whether `share.isolation.level` is `read_committed`.
    pub read_committed: bool,
    /// Whether `share.auto.offset.reset` is `latest` rather than `earliest`.
    pub from_latest: bool,
}

impl Default for ShareGroupFacts {
    /// Kafka's defaults, except that the group starts at the earliest offset.
    fn default() -> Self {
        Self {
            lock_duration: Duration::from_secs(30),
            delivery_count_limit: 5,
            read_committed: false,
            from_latest: false,
        }
    }
}

/// An observation of one share partition.
#[derive(Clone, PartialEq, Eq, Debug)]
#[non_exhaustive]
pub enum ShareEvent {
    /// A ShareFetch or ShareAcknowledge of the group reaches a broker.
    Request {
        /// Unique in the run.
        id: u64,
        /// The broker.
        node: NodeId,
        /// The member id.
        member: String,
        /// Whether it may acquire records and then wait for its acknowledgements of any partition.
        is_piggybacked: bool,
        /// Its acknowledgements of this partition.
        acknowledgements: Vec<(Offset, AcknowledgeType)>,
    },
    /// The broker sends the response, which may never arrive.
    Response {
        /// The request's id.
        id: u64,
        /// Whether the acknowledgements succeeded.
        is_confirmed: bool,
        /// The acquired offsets.
        acquired: Vec<Range<i64>>,
    },
    /// A member's share session is closed or replaced, or its connection ends.
    SessionEnded {
        /// The broker.
        node: NodeId,
        /// The member id.
        member: String,
    },
    /// A broker's process ends.
    NodeDown(NodeId),
    /// The state in a leader's memory has changed.
    Leader {
        /// The epoch in which it read the stored state.
        leader_epoch: LeaderEpoch,
        /// The share partition's start offset.
        start_offset: Offset,
        /// The acknowledged and archived offsets above it.
        finished: Vec<Range<i64>>,
    },
    /// The committed state in a share coordinator has changed.
    Stored {
        /// The coordinator's leader epoch in its partition of the state topic.
        coordinator_epoch: LeaderEpoch,
        /// The epoch of the last leader that read the state.
        leader_epoch: LeaderEpoch,
        /// The share partition's start offset, or -1.
        start_offset: Offset,
    },
    /// The topic partition got an unclean leader in this epoch.
    UncleanElection(LeaderEpoch),
    /// The partition that stores this state got an unclean leader in this epoch.
    StateLost(LeaderEpoch),
    /// The partition that stores the group got an unclean leader, which may reset this state.
    GroupLost,
}

/// What the share group invariants have seen.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
#[non_exhaustive]
pub struct ShareCoverage {
    /// Runs with a share group.
    pub runs: u64,
    /// Those in which an unclean election suspended some checks.
    pub partly_checked_runs: u64,
    /// Records that a group accepted.
    pub accepted: u64,
    /// Deliveries of a record after its first.
    pub redelivered: u64,
    /// Records that were rejected or reached the delivery count limit.
    pub archived: u64,
    /// Records that were deleted, compacted away or aborted before a group accepted them.
    pub removed: u64,
    /// Times that a share partition's state was loaded in a new leader epoch.
    pub leader_changes: u64,
    /// Times that it was loaded in a new epoch of its share coordinator.
    pub coordinator_changes: u64,
}

impl ShareCoverage {
    /// Adds what another run covered.
    pub fn merge(&mut self, other: Self) {
        self.runs += other.runs;
        self.partly_checked_runs += other.partly_checked_runs;
        self.accepted += other.accepted;
        self.redelivered += other.redelivered;
        self.archived += other.archived;
        self.removed += other.removed;
        self.leader_changes += other.leader_changes;
        self.coordinator_changes += other.coordinator_changes;
    }
}

/// The messages about one offset.
#[derive(Clone, Copy, Debug, Default)]
struct RecordHistory {
    deliveries: usize,
    /// The highest leader epoch in which it was delivered.
    delivered_in: Option<LeaderEpoch>,
    is_accept_requested: bool,
    is_reject_requested: bool,
    /// The leader epoch and arrival time of its first confirmed acceptance or rejection.
    confirmed: Option<(LeaderEpoch, Instant)>,
    /// Whether INV-S3 has found a reason for it to be finished.
    is_finished: bool,
}

/// Checker state for one share partition.
#[derive(Debug, Default)]
pub(super) struct ShareTracker {
    facts: ShareGroupFacts,
    records: BTreeMap<Offset, RecordHistory>,
    /// The requests without a response, by id.
    requests: BTreeMap<u64, Request>,
    holds: BTreeMap<(LeaderEpoch, Offset), Hold>,
    /// Every offset below this has been checked by INV-S3. `None` until a group that starts at the
    /// latest offset has chosen it.
    checked_below: Option<Offset>,
    /// Each leader epoch's last start offset.
    start_offsets: BTreeMap<LeaderEpoch, Offset>,
    /// The highest start offset that was stored under each leader epoch.
    stored_offsets: BTreeMap<LeaderEpoch, Offset>,
    coordinator_epoch: Option<LeaderEpoch>,
    /// The highest leader epoch that has read the stored state.
    read_in: Option<LeaderEpoch>,
    /// The epoch of each unclean election, and where its leader's log ended, once that is known.
    truncations: Vec<(LeaderEpoch, Option<Offset>)>,
    is_state_lost: bool,
    /// The last unclean epoch of the coordinator.
    state_lost_in: Option<LeaderEpoch>,
    coverage: ShareCoverage,
}

impl ShareTracker {
    fn on_event(
        &mut self,
        event: ShareEvent,
        now: Instant,
        log: &PartitionTracker,
        found: &mut Vec<Violation>,
    ) {
        self.follow_truncation(log);
        match event {
            ShareEvent::Request { id, node, member, is_piggybacked, acknowledgements } => {
                let request = Request::new(node, member, now, is_piggybacked, acknowledgements);
                self.on_request(id, request, log);
            }
            ShareEvent::Response { id, is_confirmed, acquired } => {
                let Some(request) = self.requests.remove(&id) else { return };
                if is_confirmed {
                    self.on_confirmed(&request, found);
                }
                for offset in acquired.into_iter().flatten().map(Offset) {
                    self.on_delivered(&request, offset, now, log, found);
                }
            }
            ShareEvent::SessionEnded { node, member } => self.on_session_ended(node, &member),
            ShareEvent::NodeDown(node) => self.on_node_down(node, now, log),
            ShareEvent::Leader { leader_epoch, start_offset, finished } => {
                self.on_leader(leader_epoch, start_offset, found);
                self.check_finished(leader_epoch, start_offset, finished, log, found);
            }
            ShareEvent::Stored { coordinator_epoch, leader_epoch, start_offset } => {
                self.on_stored(coordinator_epoch, leader_epoch, start_offset, found);
                // A leader can fail to store its choice of the latest offset, and choose again.
                if self.checked_below.is_some() {
                    self.check_finished(leader_epoch, start_offset, Vec::new(), log, found);
                }
            }
            ShareEvent::UncleanElection(epoch) => self.truncations.push((epoch, None)),
            ShareEvent::StateLost(epoch) => {
                (self.is_state_lost, self.state_lost_in) = (true, Some(epoch));
            }
            ShareEvent::GroupLost => self.is_state_lost = true,
        }
    }

    /// Forgets the offsets that an unclean leader lacks, because it reuses them for new records.
    fn follow_truncation(&mut self, log: &PartitionTracker) {
        let Some((epoch, end @ None)) = self.truncations.last_mut() else { return };
        let facts = log.replicas().values().map(|replica| &replica.facts);
        *end = facts.filter(|it| it.leader_epoch >= *epoch).find_map(|it| it.epoch_start);
        let Some(end) = *end else { return };
        self.records.split_off(&end);
        self.checked_below = self.checked_below.map(|offset| offset.min(end));
        self.stored_offsets.values_mut().for_each(|offset| *offset = end.min(*offset));
    }

    /// The offset from which the records of a leader in `epoch` were lost by a later election.
    fn lost_from(&self, epoch: LeaderEpoch) -> Offset {
        let later = self.truncations.iter().filter(|(unclean, _)| *unclean > epoch);
        later.filter_map(|(_, end)| *end).min().unwrap_or(Offset(i64::MAX))
    }

    /// Whether the stored state must reflect everything that was confirmed. A second unclean
    /// election can bring back records that the first one lost.
    fn is_durable(&self) -> bool {
        !self.is_state_lost && self.truncations.len() < 2
    }
}

impl Checker {
    /// Starts checking a share partition. It must have no state yet, and its offsets must not be
    /// altered or deleted later.
    pub fn watch_share_partition(
        &mut self,
        group: &str,
        partition: &TopicIdPartition,
        facts: ShareGroupFacts,
    ) {
        let checked_below = (!facts.from_latest).then_some(Offset::ZERO);
        let tracker = ShareTracker { facts, checked_below, ..ShareTracker::default() };
        self.partitions.entry(partition.clone()).or_default();
        self.shares.entry(group.to_owned()).or_default().insert(partition.clone(), tracker);
    }

    /// Checks an observation of a watched share partition (INV-S1 to INV-S6).
    pub fn on_share_event(
        &mut self,
        group: &str,
        partition: &TopicIdPartition,
        now: Instant,
        event: ShareEvent,
    ) {
        let tracker = self.shares.get_mut(group).and_then(|group| group.get_mut(partition));
        let (Some(tracker), Some(log)) = (tracker, self.partitions.get(partition)) else { return };
        let mut found = Vec::new();
        tracker.on_event(event, now, log, &mut found);
        // One mistake usually affects a whole range of offsets.
        found.dedup_by_key(|violation| violation.invariant);
        if !found.is_empty() {
            self.add(&format!("{group} on {}", partition.topic_partition), found);
        }
    }

    /// The first share partition whose leader has not passed every committed record, as the
    /// violation that this is once the faults have healed (INV-S3).
    pub fn unfinished_share_partition(&self) -> Option<Violation> {
        self.shares.iter().find_map(|(group, trackers)| {
            trackers.iter().find_map(|(partition, tracker)| {
                let controller = self.cluster.partition(partition)?;
                let what = tracker.unfinished(controller, self.partitions.get(partition)?)?;
                let what = format!("{group} on {}: {what}", partition.topic_partition);
                Some(Violation { invariant: "S3", what })
            })
        })
    }

    /// What the share group invariants have seen in this run.
    pub fn share_coverage(&self) -> ShareCoverage {
        let mut total = ShareCoverage::default();
        for tracker in self.shares.values().flat_map(BTreeMap::values) {
            total.merge(tracker.coverage);
            total.runs = 1;
            total.partly_checked_runs |=
                u64::from(tracker.is_state_lost || !tracker.truncations.is_empty());
        }
        total
    }
}
