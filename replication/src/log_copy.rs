//! The rules for a follower's new copy of a compacted log (T13): when the copy may replace the log,
//! and how much of it remains valid after a leader change.
//!
//! A copy from one leader may continue from another, unless it holds a record whose tombstone or
//! marker the second has removed. Keys are unique below a leader's cleaner offset, so its records
//! have no tombstone below that offset. They are therefore safe with any removal offset up to it.
//!
//! An unclean election can lose a record for which some replica, or the one that it copied, has
//! removed earlier values. No replica can tell, so all of them copy the new leader's log.

use bytes::{Buf, BufMut};
use protocol::messages::fetch_response::PartitionData;
use protocol::{BrokerEpoch, LeaderEpoch, NodeId, Offset, UnknownTaggedField};

use crate::bugs::HistoricalBug;
use crate::isr::LeaderRecoveryState;
use crate::partition::PartitionRegistration;
use crate::{EpochEndOffset, EpochEntry, LeaderEpochCache, PartitionState, removal};

/// The tagged field with the cleaner offset and the epochs. Earlier releases omit and ignore it.
const TAG: u32 = removal::TAG + 1;
/// A copy starts again if it has missed more epochs with records than a report holds.
const MAX_REPORTED_EPOCHS: usize = 64;
const UNKNOWN_TARGET: Offset = Offset(i64::MAX);

/// What a leader reports about its compacted log.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct CompactionReport {
    /// No tombstone or marker at or above this offset has been removed.
    pub removal_offset: Offset,
    /// Keys are unique below this offset.
    cleaner_offset: Offset,
    /// The latest epochs, of which the last is the leader's own.
    epochs: LeaderEpochCache,
}

impl CompactionReport {
    /// The report for a leader's log.
    pub fn new(
        removal_offset: Offset,
        cleaner_offset: Option<Offset>,
        epochs: &LeaderEpochCache,
    ) -> Self {
        let latest = epochs.entries().iter().rev().take(MAX_REPORTED_EPOCHS).copied();
        let epochs = LeaderEpochCache::from_entries(latest);
        Self { removal_offset, cleaner_offset: cleaner_offset.unwrap_or_default(), epochs }
    }

    /// Adds the report to a partition of a Fetch response.
    pub fn write(&self, data: &mut PartitionData) {
        removal::report(data, self.removal_offset);
        let mut bytes = self.cleaner_offset.get().to_be_bytes().to_vec();
        for entry in self.epochs.entries() {
            bytes.put_i32(entry.epoch.get());
            bytes.put_i64(entry.start_offset.get());
        }
        data.unknown_tagged_fields.push(UnknownTaggedField { tag: TAG, data: bytes.into() });
    }

    fn read(data: &PartitionData) -> Self {
        let field = data.unknown_tagged_fields.iter().find(|field| field.tag == TAG);
        let mut bytes = field.map_or(&[][..], |field| &field.data);
        let cleaner_offset = bytes.try_get_i64().ok().map(Offset);
        let entries = std::iter::from_fn(|| {
            let epoch = LeaderEpoch(bytes.try_get_i32().ok()?);
            Some(EpochEntry { epoch, start_offset: Offset(bytes.try_get_i64().ok()?) })
        });
        let epochs = LeaderEpochCache::from_entries(entries.take(MAX_REPORTED_EPOCHS));
        Self::new(removal::reported(data).unwrap_or_default(), cleaner_offset, &epochs)
    }
}

/// The log of the leader from which a follower copies.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct CopySource {
    /// The epoch that the follower follows.
    pub leader_epoch: LeaderEpoch,
    /// The leader's log start offset.
    pub log_start_offset: Offset,
    /// The leader's high watermark.
    pub high_watermark: Offset,
    /// The state of its compaction.
    pub compaction: CompactionReport,
    /// A copy that reaches this offset has every record for which the leader has removed another.
    /// The leader admits no follower to the ISR below it (H05), so a replica never joins with its
    /// old log.
    target: Offset,
}

impl CopySource {
    /// The source that a partition of a Fetch response describes.
    pub fn of(leader_epoch: LeaderEpoch, data: &PartitionData) -> Self {
        let compaction = CompactionReport::read(data);
        let high_watermark = Offset(data.high_watermark);
        let epoch_start = compaction.epochs.latest().map(|own| own.start_offset);
        let target = high_watermark.max(epoch_start.unwrap_or(compaction.removal_offset));
        let log_start_offset = Offset(data.log_start_offset);
        Self { leader_epoch, log_start_offset, high_watermark, compaction, target }
    }

    /// Whether a log that agrees with this one up to `offset`, and has `own_removal_offset`, must be
    /// copied again because an unclean leader may have begun its epoch there.
    pub fn requires_copy_at(&self, offset: Offset, own_removal_offset: Offset) -> bool {
        offset == self.compaction.removal_offset && own_removal_offset != offset
    }

    /// A source whose end is unknown. The log is then emptied at once, and restarts at `start`.
    pub fn unbounded(leader_epoch: LeaderEpoch, start: Offset, removal_offset: Offset) -> Self {
        let compaction = CompactionReport { removal_offset, ..CompactionReport::default() };
        let (log_start_offset, high_watermark, target) = (start, start, start);
        Self { leader_epoch, log_start_offset, high_watermark, compaction, target }
    }

    /// A source that has not responded yet. Its first high watermark becomes the target.
    pub fn unknown(leader_epoch: LeaderEpoch, start: Offset) -> Self {
        Self { target: UNKNOWN_TARGET, ..Self::unbounded(leader_epoch, start, Offset::ZERO) }
    }
}

/// How much of a copy can continue from another source.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Reusable {
    /// None of it.
    Nothing,
    /// The records below this offset.
    Below(Offset),
    /// Like `Below`, but only up to an offset at which no transaction is open, because the source
    /// may have removed its marker.
    ClosedBelow(Offset),
}

/// Where the records of a copy came from.
#[derive(Clone, Debug)]
pub struct CopyProgress {
    source: CopySource,
    /// The first offset copied from each source, and that source's cleaner offset.
    parts: Vec<(Offset, Offset)>,
}

impl CopyProgress {
    /// An empty copy at the source's log start offset.
    pub fn new(source: CopySource) -> Self {
        Self { parts: vec![(source.log_start_offset, source.compaction.cleaner_offset)], source }
    }

    /// The current source.
    pub fn source(&self) -> &CopySource {
        &self.source
    }

    /// Records the high watermark of a response from the current source.
    pub fn on_high_watermark(&mut self, high_watermark: Offset) {
        self.source.high_watermark = high_watermark;
        let known = Some(self.source.target).filter(|target| *target != UNKNOWN_TARGET);
        self.source.target = known.unwrap_or_default().max(high_watermark);
    }

    /// Whether a log that ends at `end` is a full replacement for one that has records.
    pub fn is_reached_by(&self, end: Offset) -> bool {
        end >= self.source.target
    }

    /// Whether a copy that ends at `end` replaces the log. An empty log is worth less than any copy
    /// that can continue from the source as an ordinary log.
    pub fn is_complete(&self, end: Offset, is_log_empty: bool) -> bool {
        self.is_reached_by(end) || (is_log_empty && end >= self.source.compaction.removal_offset)
    }

    /// How much of a copy that ends at `end` can continue from `next`.
    pub fn reusable(&self, next: &CopySource, end: Offset) -> Reusable {
        let (known, report) = (&self.source.compaction, &next.compaction);
        let is_same_leader = next.leader_epoch == self.source.leader_epoch;
        if is_same_leader && report.removal_offset == known.removal_offset {
            return Reusable::Below(end);
        }
        // An unclean election can lose the records for which the earlier sources removed others.
        let last = self.source.target - 1;
        let epoch = known.epochs.epoch_at(last);
        if !is_same_leader && (epoch.is_none() || epoch != report.epochs.epoch_at(last)) {
            return Reusable::Nothing;
        }
        let end = end.min(self.source.target);
        if end >= report.removal_offset {
            return Reusable::Below(end);
        }
        let mut parts = self.parts.iter();
        let unsafe_part = parts.find(|(_, cleaner_offset)| *cleaner_offset < report.removal_offset);
        Reusable::ClosedBelow(unsafe_part.map_or(end, |(start, _)| end.min(*start)))
    }

    /// Continues from `next`, once the copy has been truncated to `end`.
    pub fn continue_from(&mut self, next: CopySource, end: Offset) {
        self.parts.retain(|(start, _)| *start < end);
        self.parts.push((end, next.compaction.cleaner_offset));
        self.source = next;
    }
}

/// A live replica outside the ISR whose position this one does not know: any such replica on a
/// follower, and one that has not fetched yet on the leader. It may be copying the log, and a removal
/// here could restart it once this replica leads.
pub fn unseen_replica(
    state: &PartitionState,
    isr: &[NodeId],
    is_live: impl Fn(NodeId) -> bool,
) -> Option<NodeId> {
    if state.rules.has(HistoricalBug::UncoordinatedCompaction) {
        return None;
    }
    let is_unseen = |id| state.follower(id).is_none_or(|follower| follower.broker_epoch.is_none());
    let mut others = state.replicas().iter().copied().filter(|id| *id != state.node());
    others.find(|id| !isr.contains(id) && is_unseen(*id) && is_live(*id))
}

/// Whether `registration` makes this replica of a compacted log an unclean leader. It then raises
/// its removal offset to its log end offset, so that every other replica copies the log again.
pub fn requires_new_copies(state: &PartitionState, registration: &PartitionRegistration) -> bool {
    // A leader can learn in one update that it was deposed and has been elected again.
    let kept_leadership =
        state.is_leader() && registration.leader_epoch.get() - 1 == state.leader_epoch().get();
    registration.leader == state.node()
        && registration.leader_recovery_state == LeaderRecoveryState::Recovering
        && registration.leader_epoch > state.leader_epoch()
        && registration.replicas.len() > 1
        && !kept_leadership
        && !state.rules.has(HistoricalBug::UncoordinatedCompaction)
}

/// Whether a follower whose log ends exactly at the removal offset must learn of it before it joins
/// the ISR; see [`CopySource::requires_copy_at`]. `end` is the leader's end of the follower's last
/// epoch. Only the first fetch qualifies, so a follower that needs no copy joins with its second.
pub fn must_report_at_removal_offset(
    state: &PartitionState,
    (replica, broker_epoch): (NodeId, BrokerEpoch),
    end: EpochEndOffset,
    removal_offset: Offset,
) -> bool {
    let has_fetched = state.follower(replica).is_some_and(|follower| {
        follower.last_fetch_time.is_some() && follower.broker_epoch == Some(broker_epoch)
    });
    end.end_offset == removal_offset
        && end.epoch < state.leader_epoch()
        && state.isr().is_some_and(|isr| !isr.effective().contains(&replica))
        && !has_fetched
        && !state.rules.has(HistoricalBug::UncoordinatedCompaction)
}

#[cfg(test)]
mod tests {
    use super::*;

    /// A leader with a high watermark of 100, as its follower sees it.
    fn source(removal: i64, cleaner: i64, epochs: &[(i32, i64)]) -> CopySource {
        let entries = epochs.iter().map(|&(epoch, start)| EpochEntry {
            epoch: LeaderEpoch(epoch),
            start_offset: Offset(start),
        });
        let epochs = LeaderEpochCache::from_entries(entries);
        let mut data =
            PartitionData { high_watermark: 100, log_start_offset: 0, ..Default::default() };
        CompactionReport::new(Offset(removal), Some(Offset(cleaner)), &epochs).write(&mut data);
        CopySource::of(epochs.latest_epoch().unwrap(), &data)
    }

    const FIRST: &[(i32, i64)] = &[(0, 0), (1, 70)];
    const SECOND: &[(i32, i64)] = &[(0, 0), (1, 70), (2, 100)];

    #[test]
    fn t13_a_copy_continues_if_its_keys_are_unique_up_to_the_removal_offset() {
        let copy = CopyProgress::new(source(50, 80, FIRST));
        let reusable = |removal, end| copy.reusable(&source(removal, 90, SECOND), Offset(end));
        assert_eq!(reusable(80, 30), Reusable::ClosedBelow(Offset(30)));
        assert_eq!(reusable(81, 30), Reusable::ClosedBelow(Offset(0)));
        assert_eq!(reusable(81, 81), Reusable::Below(Offset(81)));
    }

    #[test]
    fn t13_only_the_part_from_a_less_compacted_leader_is_copied_again() {
        let mut copy = CopyProgress::new(source(50, 80, FIRST));
        copy.continue_from(source(40, 45, SECOND), Offset(20));
        let third = source(50, 80, &[(0, 0), (1, 70), (3, 100)]);
        assert_eq!(copy.reusable(&third, Offset(35)), Reusable::ClosedBelow(Offset(20)));
    }

    #[test]
    fn t13_a_copy_does_not_continue_in_another_history() {
        let copy = CopyProgress::new(source(50, 80, FIRST));
        for epochs in [&[(0, 0), (1, 70), (2, 99)][..], &[(0, 0), (2, 100)], &[(2, 100)]] {
            assert_eq!(copy.reusable(&source(10, 90, epochs), Offset(30)), Reusable::Nothing);
        }
    }

    #[test]
    fn t13_a_new_leaders_low_high_watermark_does_not_complete_a_copy() {
        let copy = CopyProgress::new(source(50, 80, &[(0, 0), (1, 120)]));
        assert!(!copy.is_complete(Offset(119), false) && copy.is_complete(Offset(120), false));
        assert!(!copy.is_complete(Offset(49), true) && copy.is_complete(Offset(50), true));
    }

    #[test]
    fn t13_a_leader_that_missed_its_deposition_requires_new_copies() {
        let log = crate::LogFacts {
            log_start: Offset::ZERO,
            log_end: Offset::ZERO.into(),
            first_unstable: None,
        };
        let elected = |epoch| PartitionRegistration {
            leader: NodeId(1),
            leader_epoch: LeaderEpoch(epoch),
            partition_epoch: protocol::PartitionEpoch(epoch),
            replicas: vec![NodeId(1), NodeId(2)],
            adding_replicas: Vec::new(),
            isr: vec![NodeId(1)],
            leader_recovery_state: LeaderRecoveryState::Recovering,
            deletions: None,
        };
        let partition = protocol::TopicPartition::new("t", 0);
        let mut state = PartitionState::new(NodeId(1), partition, Default::default(), &log, None);
        let _ = state.become_leader(&elected(1), &log, &NoBrokers, crate::time::Instant::ZERO);
        let required = [1, 2, 3].map(|epoch| requires_new_copies(&state, &elected(epoch)));
        assert_eq!(required, [false, false, true]);
    }

    struct NoBrokers;

    impl crate::partition::BrokerMetadata for NoBrokers {
        fn broker(&self, _id: NodeId) -> Option<crate::partition::BrokerStatus> {
            None
        }

        fn local_epoch(&self) -> BrokerEpoch {
            BrokerEpoch::NONE
        }
    }

    #[test]
    fn t13_a_copy_from_an_earlier_release_continues_only_from_the_same_leader() {
        let mut data =
            PartitionData { high_watermark: 100, log_start_offset: 0, ..Default::default() };
        removal::report(&mut data, Offset(50));
        let of = |epoch| CopySource::of(LeaderEpoch(epoch), &data);
        let copy = CopyProgress::new(of(1));
        assert_eq!(copy.reusable(&of(1), Offset(30)), Reusable::Below(Offset(30)));
        assert_eq!(copy.reusable(&of(2), Offset(30)), Reusable::Nothing);
    }
}
