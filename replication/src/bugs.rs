//! Historical replication bugs that the simulator can switch on.
//!
//! Each bug sits next to the correct rule as `if bugs::is_active(HistoricalBug::X) { ... }`, so tests can show
//! the damage it does and that an invariant detects it.
//!
//! A bug is in effect only while a simulator call is on the thread's stack ([`SimulationScope`]).
//! No global switch exists, so a real node has no bug even if it shares a thread with a simulation.
//! The exceptions are those that Apache Kafka still has, which a node's [`crate::Rules`] can select.

mod set;

use std::cell::Cell;
use std::marker::PhantomData;

pub(crate) use set::BugSet;

#[doc(hidden)]
#[allow(deprecated)]
pub use crate::compat::bugs::*;

/// A deliberately incorrect variant of a replication rule.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
#[repr(u8)]
#[non_exhaustive]
pub enum HistoricalBug {
    /// Truncates to the high watermark instead of by leader epoch (T01).
    TruncateToHighWatermark,
    /// Compares end offsets without comparing their epochs (T03).
    OneStepEpochLookup,
    /// Skips leader epoch validation (E01, T09, H13).
    NoEpochFencing,
    /// Computes the high watermark from a subset of the maximal ISR (H03).
    WatermarkFromProposedIsr,
    /// Computes the high watermark from a subset of the maximal ISR (H03).
    WatermarkFromCommittedIsr,
    /// Ignores the broker epoch when expanding the ISR (H11).
    StaleBrokerEpochJoins,
    /// Admits a replica to the ISR before it reaches the epoch start offset (H05).
    JoinsBelowEpochStart,
    /// Advances the high watermark below `min.insync.replicas` (H06).
    WatermarkUnderMinIsr,
    /// Adopts the high watermark of a diverging response (T08).
    WatermarkFromDivergingResponse,
    /// Lets the latest offset go backwards after a failover (H02).
    LatestOffsetGoesBack,
    /// Acknowledges acks=all before the records are replicated (H07).
    AckedByAppendAlone,
    /// Holds an unclean election although it is disabled (C05).
    UncleanElectionWhenDisabled,
    /// Leaves the epoch cache untouched on truncation (T04, INV-I9).
    EpochsOutliveTruncation,
    /// Restarts the fetcher only when the leader id changes (T07).
    FollowerIgnoresEpochBump,
    /// Admits fenced or shutting-down brokers to the ISR (H10).
    FencedReplicaJoins,
    /// Does not re-evaluate the high watermark after an ISR change (H04).
    WatermarkWaitsForNextFetch,
    /// Keeps a replica in the ELR after an unclean shutdown (C06).
    UncleanReplicaStaysEligible,
    /// Skips transaction verification, which can stall the last stable offset (X03, KIP-890).
    UnverifiedTransaction,
    /// Advances the last stable offset before the marker is committed (X03).
    StableBeforeMarkerIsCommitted,
    /// Removes tombstones and markers without regard to other replicas, as Kafka 4.4.0 does (T13).
    UncoordinatedCompaction,
    /// Confirms a share consumer's acknowledgement before its state is committed (W02).
    ShareAckBeforeCommit,
    /// Lets a share consumer acquire records that another member holds (W01).
    ShareAcquiresHeldRecords,
    /// Does not store the start offset from `share.auto.offset.reset`, as Kafka 4.4.0 does (W03).
    ShareStartOffsetNotStored,
    /// Sends a KIP-848 member a changed assignment in one response only, as Kafka 4.4.0 does.
    AssignmentSentOnce,
    /// Counts the local segments that are also in the remote tier towards `retention.bytes` (R06).
    RemoteSizeCountedTwice,
    /// Selects remote segments by offset alone, without comparing leader epochs (R03).
    RemoteEpochsIgnored,
    /// Starts a follower from the remote tier without the producer state (R04).
    RemoteProducerStateNotRestored,
    /// Removes added replicas at once when a reassignment is retargeted or cancelled (C07).
    ReassignmentDropsEligible,
    /// Keeps the partition epoch when `min.insync.replicas` changes (H13).
    StaleMinIsrShrink,
    /// Clears the ELR and the last known leader when `min.insync.replicas` changes, as Kafka 4.4.0
    /// does (C06).
    MinIsrChangeStrandsPartition,
    /// Starts a tiered log at its first local segment if its leader epochs are lost (R07).
    TieredLogStartInferred,
    /// Takes a remote segment with equal leader epochs for a copy, whoever wrote it (R03).
    RemoteEpochsTrusted,
    /// Elects the last known leader without comparing logs, as Kafka 4.4.0 does (C09).
    LastKnownLeaderTrusted,
    /// Does not notice that a log was wiped, deleted or restored, as Kafka 4.4.0 does (C09).
    LostLogStaysEligible,
    /// Picks the first live replica in an unclean election, as Kafka 4.4.0 does (C05).
    UncleanElectionIgnoresLogs,
    /// Holds no election when unclean elections are enabled, as Kafka 4.4.0 does (C05).
    UncleanElectionWaits,
    /// Caps `min.insync.replicas` by partition 0's replicas, as Kafka 4.4.0 does (C06).
    MinIsrCappedByFirstPartition,
    /// Keeps a replica in the ELR that a reassignment removes, as Kafka 4.4.0 does (C06).
    RemovedReplicaStaysEligible,
    /// Keeps an unregistered broker in the ELR, as Kafka 4.4.0 does (C10).
    UnregisteredBrokerStaysEligible,
    /// Leaves the ISR empty when the ELR feature is disabled, as Kafka 4.4.0 does (C10).
    ElrDowngradeStrandsPartition,
    /// Does not wait for the replicas that a reassignment keeps, as Kafka 4.4.0 does (C07).
    ReassignmentCompletesEarly,
    /// Takes added replicas for original ones in a new target, as Kafka 4.4.0 does (C07).
    NewTargetKeepsAddedReplicas,
    /// Removes added replicas at once in a cancellation, as Kafka 4.4.0 does (C07).
    CancellationDropsAddedReplicas,
    /// Keeps the partition epoch after `INELIGIBLE_REPLICA`, as Kafka 4.4.0 does (H13).
    RejectedIsrChangeNotFenced,
    /// Keeps the followers' offsets across skipped epochs, as Kafka 4.4.0 does (T07).
    SkippedEpochsKeepOffsets,
    /// Trusts a follower's records below the leader's log start, as Kafka 4.4.0 does (T11).
    DeletedRecordsUnverified,
    /// Does not sync a truncated segment, as Kafka 4.4.0 does (T12).
    TruncationNotSynced,
    /// Lets compaction remove a leader epoch's first batch, as Kafka 4.4.0 does (T05).
    CompactionDropsEpochStart,
    /// Applies remote retention without a `cleanup.policy`, as Kafka 4.4.0 does (R06).
    EmptyPolicyExpiresTier,
    /// Forgets a downgraded group's rebalance in a failover, as Kafka 4.4.0 does (KIP-848).
    DowngradeRebalanceForgotten,
    /// Keeps share state above a truncation, as Kafka 4.4.0 does (W05).
    ShareStateSurvivesTruncation,
    /// Does not restore a stray log, as Kafka 4.4.0 does (C07).
    StrayLogNotRestored,
    /// Ignores new settings and fenced brokers until a log changes, as Kafka 4.4.0 does (H06).
    HighWatermarkWaitsForAppend,
    /// Keeps no manifest, and neither detects nor repairs damage, as Kafka 4.4.0 does (D01 to D03).
    DamageNotRepaired,
    /// Keeps a DeleteRecords only on the live replicas, as Kafka 4.4.0 does (I02).
    DeletionNotCommitted,
}

/// The name, origin and effect of a bug.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Description {
    /// A stable identifier. Use [`HistoricalBug::name`] for display.
    pub name: &'static str,
    /// The KIP or JIRA ticket that describes the bug.
    pub origin: &'static str,
    /// A one-line summary of the faulty behaviour.
    pub what: &'static str,
}

const fn description(name: &'static str, origin: &'static str, what: &'static str) -> Description {
    Description { name, origin, what }
}

impl HistoricalBug {
    /// Every bug, in declaration order.
    pub const ALL: &'static [HistoricalBug] = &[
        HistoricalBug::TruncateToHighWatermark,
        HistoricalBug::OneStepEpochLookup,
        HistoricalBug::NoEpochFencing,
        HistoricalBug::WatermarkFromProposedIsr,
        HistoricalBug::WatermarkFromCommittedIsr,
        HistoricalBug::StaleBrokerEpochJoins,
        HistoricalBug::JoinsBelowEpochStart,
        HistoricalBug::WatermarkUnderMinIsr,
        HistoricalBug::WatermarkFromDivergingResponse,
        HistoricalBug::LatestOffsetGoesBack,
        HistoricalBug::AckedByAppendAlone,
        HistoricalBug::UncleanElectionWhenDisabled,
        HistoricalBug::EpochsOutliveTruncation,
        HistoricalBug::FollowerIgnoresEpochBump,
        HistoricalBug::FencedReplicaJoins,
        HistoricalBug::WatermarkWaitsForNextFetch,
        HistoricalBug::UncleanReplicaStaysEligible,
        HistoricalBug::UnverifiedTransaction,
        HistoricalBug::StableBeforeMarkerIsCommitted,
        HistoricalBug::UncoordinatedCompaction,
        HistoricalBug::ShareAckBeforeCommit,
        HistoricalBug::ShareAcquiresHeldRecords,
        HistoricalBug::ShareStartOffsetNotStored,
        HistoricalBug::AssignmentSentOnce,
        HistoricalBug::RemoteSizeCountedTwice,
        HistoricalBug::RemoteEpochsIgnored,
        HistoricalBug::RemoteProducerStateNotRestored,
        HistoricalBug::ReassignmentDropsEligible,
        HistoricalBug::StaleMinIsrShrink,
        HistoricalBug::MinIsrChangeStrandsPartition,
        HistoricalBug::TieredLogStartInferred,
        HistoricalBug::RemoteEpochsTrusted,
        HistoricalBug::LastKnownLeaderTrusted,
        HistoricalBug::LostLogStaysEligible,
        HistoricalBug::UncleanElectionIgnoresLogs,
        HistoricalBug::UncleanElectionWaits,
        HistoricalBug::MinIsrCappedByFirstPartition,
        HistoricalBug::RemovedReplicaStaysEligible,
        HistoricalBug::UnregisteredBrokerStaysEligible,
        HistoricalBug::ElrDowngradeStrandsPartition,
        HistoricalBug::ReassignmentCompletesEarly,
        HistoricalBug::NewTargetKeepsAddedReplicas,
        HistoricalBug::CancellationDropsAddedReplicas,
        HistoricalBug::RejectedIsrChangeNotFenced,
        HistoricalBug::SkippedEpochsKeepOffsets,
        HistoricalBug::DeletedRecordsUnverified,
        HistoricalBug::TruncationNotSynced,
        HistoricalBug::CompactionDropsEpochStart,
        HistoricalBug::EmptyPolicyExpiresTier,
        HistoricalBug::DowngradeRebalanceForgotten,
        HistoricalBug::ShareStateSurvivesTruncation,
        HistoricalBug::StrayLogNotRestored,
        HistoricalBug::HighWatermarkWaitsForAppend,
        HistoricalBug::DamageNotRepaired,
        HistoricalBug::DeletionNotCommitted,
    ];

    /// Finds a bug by its current or released name.
    pub fn named(name: &str) -> Option<Self> {
        Self::ALL.iter().copied().find(|bug| bug.name() == name || bug.description().name == name)
    }

    /// The name shown to users. `--bug` accepts both this and [`Description::name`].
    pub const fn name(self) -> &'static str {
        match self {
            HistoricalBug::WatermarkFromDivergingResponse => "watermark-from-diverging-response",
            HistoricalBug::UncleanElectionWhenDisabled => "unclean-election-when-disabled",
            HistoricalBug::FollowerIgnoresEpochBump => "follower-ignores-epoch-bump",
            HistoricalBug::UnverifiedTransaction => "unverified-transaction",
            _ => self.description().name,
        }
    }

    /// Returns the bug's name, origin and effect.
    pub const fn description(self) -> Description {
        match self {
            HistoricalBug::TruncateToHighWatermark => description(
                "truncate-to-high-watermark",
                "KIP-101",
                "a new follower truncates its log to its high watermark",
            ),
            HistoricalBug::OneStepEpochLookup => description(
                "one-step-epoch-lookup",
                "KIP-279",
                "divergence detection compares end offsets and ignores their epochs",
            ),
            HistoricalBug::NoEpochFencing => description(
                "no-epoch-fencing",
                "KIP-320",
                "fetches and ISR changes with a mismatched leader epoch are accepted",
            ),
            HistoricalBug::WatermarkFromProposedIsr => description(
                "watermark-from-proposed-isr",
                "KIP-497",
                "the high watermark ignores replicas whose removal from the ISR is pending",
            ),
            HistoricalBug::WatermarkFromCommittedIsr => description(
                "watermark-from-committed-isr",
                "KIP-497",
                "the high watermark ignores a replica whose addition to the ISR is pending",
            ),
            HistoricalBug::StaleBrokerEpochJoins => description(
                "stale-broker-epoch-joins",
                "KIP-903",
                "a fetch from before a broker's restart lets it join the ISR",
            ),
            HistoricalBug::JoinsBelowEpochStart => description(
                "joins-below-epoch-start",
                "KIP-320, its TLA+ model",
                "a replica joins the ISR at a new leader's stale high watermark",
            ),
            HistoricalBug::WatermarkUnderMinIsr => description(
                "watermark-under-min-isr",
                "KIP-966",
                "the high watermark advances below min.insync.replicas",
            ),
            HistoricalBug::WatermarkFromDivergingResponse => description(
                "watermark-from-diverging-answer",
                "KAFKA-14704",
                "a follower adopts a diverging response's high watermark before truncating",
            ),
            HistoricalBug::LatestOffsetGoesBack => description(
                "latest-offset-goes-back",
                "KIP-207",
                "a new leader reports a high watermark below its epoch start offset",
            ),
            HistoricalBug::AckedByAppendAlone => description(
                "acked-by-append-alone",
                "H07",
                "acks=all is acknowledged as soon as the leader has the records",
            ),
            HistoricalBug::UncleanElectionWhenDisabled => description(
                "unclean-leader-unasked",
                "KIP-106",
                "a replica outside the ISR is elected although unclean election is disabled",
            ),
            HistoricalBug::EpochsOutliveTruncation => description(
                "epochs-outlive-truncation",
                "KAFKA-10706",
                "log truncation does not truncate the epoch cache",
            ),
            HistoricalBug::FollowerIgnoresEpochBump => description(
                "same-leader-not-followed-anew",
                "KAFKA-7164",
                "a follower keeps its old leader epoch if the leader id is unchanged",
            ),
            HistoricalBug::FencedReplicaJoins => description(
                "fenced-replica-joins",
                "KIP-841",
                "fenced and shutting-down brokers can join the ISR",
            ),
            HistoricalBug::WatermarkWaitsForNextFetch => description(
                "watermark-waits-for-next-fetch",
                "KAFKA-13091",
                "a confirmed ISR change does not advance the high watermark",
            ),
            HistoricalBug::UncleanReplicaStaysEligible => description(
                "unclean-replica-stays-eligible",
                "KIP-966",
                "a replica stays eligible for leadership after an unclean shutdown",
            ),
            HistoricalBug::UnverifiedTransaction => description(
                "transaction-begun-unasked",
                "KIP-890",
                "a leader appends a transaction's first batch without coordinator verification",
            ),
            HistoricalBug::StableBeforeMarkerIsCommitted => description(
                "stable-before-marker-is-committed",
                "KIP-98, X03",
                "the last stable offset passes a transaction whose marker only the leader has",
            ),
            HistoricalBug::UncoordinatedCompaction => description(
                "uncoordinated-compaction",
                "Kafka 4.4.0, T13",
                "a follower continues past tombstones and markers that the leader has removed",
            ),
            HistoricalBug::ShareAckBeforeCommit => description(
                "share-ack-before-commit",
                "KIP-932, W02",
                "an acknowledgement is confirmed before the share coordinator has committed it",
            ),
            HistoricalBug::ShareAcquiresHeldRecords => description(
                "share-acquires-held-records",
                "KIP-932, W01",
                "a share fetch acquires records whose lock another member holds",
            ),
            HistoricalBug::ShareStartOffsetNotStored => description(
                "share-start-offset-not-stored",
                "Kafka 4.4.0, W03",
                "a new leader applies share.auto.offset.reset again if nothing was acknowledged",
            ),
            HistoricalBug::AssignmentSentOnce => description(
                "assignment-sent-once",
                "Kafka 4.4.0, KIP-848",
                "a member that misses one heartbeat response never learns its new assignment",
            ),
            HistoricalBug::RemoteSizeCountedTwice => description(
                "remote-size-counted-twice",
                "KAFKA-20732",
                "a leader counts segments in both tiers, and deletes records within retention",
            ),
            HistoricalBug::RemoteEpochsIgnored => description(
                "remote-epochs-ignored",
                "KIP-405",
                "a replica serves remote segments that an unclean election has abandoned",
            ),
            HistoricalBug::RemoteProducerStateNotRestored => description(
                "remote-producer-state-not-restored",
                "KIP-405",
                "a follower that starts from the tier forgets producers and open transactions",
            ),
            HistoricalBug::ReassignmentDropsEligible => description(
                "reassignment-drops-eligible",
                "Highwater 0.4.0, C07",
                "a changed reassignment removes the only replica with every committed record",
            ),
            HistoricalBug::StaleMinIsrShrink => description(
                "stale-min-isr-shrink",
                "Kafka 4.4.0, H13",
                "an ISR change that was decided under another min.insync.replicas is accepted",
            ),
            HistoricalBug::MinIsrChangeStrandsPartition => description(
                "min-isr-change-strands-partition",
                "Kafka 4.4.0, C06",
                "a change of min.insync.replicas leaves an offline partition without candidates",
            ),
            HistoricalBug::TieredLogStartInferred => description(
                "tiered-log-start-inferred",
                "Highwater 0.4.0",
                "a replica that loses its leader epoch checkpoint drops the records in the tier",
            ),
            HistoricalBug::RemoteEpochsTrusted => description(
                "remote-epochs-trusted",
                "Highwater 0.4.0",
                "a cluster that is restored from a backup serves the remote segments of the lost run",
            ),
            HistoricalBug::LastKnownLeaderTrusted => description(
                "last-known-leader-trusted",
                "Kafka 4.4.0, C09",
                "the last known leader is elected without a comparison of logs",
            ),
            HistoricalBug::LostLogStaysEligible => description(
                "lost-log-stays-eligible",
                "Kafka 4.4.0, C09",
                "a replica whose log was wiped, deleted or restored keeps its claim to lead",
            ),
            HistoricalBug::UncleanElectionIgnoresLogs => description(
                "unclean-election-ignores-logs",
                "Kafka 4.4.0, C05",
                "an unclean election picks the first live replica, even if it is empty",
            ),
            HistoricalBug::UncleanElectionWaits => description(
                "unclean-election-waits",
                "Kafka 4.4.0, C05",
                "enabling unclean elections has no effect until the next periodic check",
            ),
            HistoricalBug::MinIsrCappedByFirstPartition => description(
                "min-isr-capped-by-first-partition",
                "Kafka 4.4.0, C06",
                "the controller caps min.insync.replicas at the replica count of partition 0",
            ),
            HistoricalBug::RemovedReplicaStaysEligible => description(
                "removed-replica-stays-eligible",
                "Kafka 4.4.0, C06",
                "a replica that a reassignment has removed stays in the ELR",
            ),
            HistoricalBug::UnregisteredBrokerStaysEligible => description(
                "unregistered-broker-stays-eligible",
                "Kafka 4.4.0, C10",
                "an unregistered broker stays in the ELR, and so blocks the last known leader",
            ),
            HistoricalBug::ElrDowngradeStrandsPartition => description(
                "elr-downgrade-strands-partition",
                "Kafka 4.4.0, C10",
                "after the ELR is disabled, a leaderless partition's next change removes its candidates",
            ),
            HistoricalBug::ReassignmentCompletesEarly => description(
                "reassignment-completes-early",
                "Kafka 4.4.0, C07",
                "a reassignment completes once the added replicas are in sync, unless it shrinks",
            ),
            HistoricalBug::NewTargetKeepsAddedReplicas => description(
                "new-target-keeps-added-replicas",
                "Kafka 4.4.0, C07",
                "a new target treats the replicas that were being added as original ones",
            ),
            HistoricalBug::CancellationDropsAddedReplicas => description(
                "cancellation-drops-added-replicas",
                "Kafka 4.4.0, C07",
                "cancelling a reassignment removes the added replicas, even below min.insync.replicas",
            ),
            HistoricalBug::RejectedIsrChangeNotFenced => description(
                "rejected-isr-change-not-fenced",
                "Kafka 4.4.0, H13",
                "a delayed copy of an ISR change that was rejected as ineligible can succeed",
            ),
            HistoricalBug::SkippedEpochsKeepOffsets => description(
                "skipped-epochs-keep-offsets",
                "Kafka 4.4.0, T07",
                "a leader that has skipped epochs keeps its followers' log end offsets",
            ),
            HistoricalBug::DeletedRecordsUnverified => description(
                "deleted-records-unverified",
                "Kafka 4.4.0, T11",
                "a follower keeps records below the leader's log start, and joins the ISR with them",
            ),
            HistoricalBug::TruncationNotSynced => description(
                "truncation-not-synced",
                "Kafka 4.4.0, T12",
                "a truncation does not sync the records that remain",
            ),
            HistoricalBug::CompactionDropsEpochStart => description(
                "compaction-drops-epoch-start",
                "Kafka 4.4.0, T05",
                "compaction removes the first batch of a leader epoch, so replicas can diverge",
            ),
            HistoricalBug::EmptyPolicyExpiresTier => description(
                "empty-policy-expires-tier",
                "Kafka 4.4.0, R06",
                "retention applies to the remote tier although cleanup.policy is empty",
            ),
            HistoricalBug::DowngradeRebalanceForgotten => description(
                "downgrade-rebalance-forgotten",
                "Kafka 4.4.0, KIP-848",
                "a new coordinator does not resume the rebalance of a downgraded group",
            ),
            HistoricalBug::ShareStateSurvivesTruncation => description(
                "share-state-survives-truncation",
                "Kafka 4.4.0, W05",
                "a share group never gets new records at offsets that it finished before a truncation",
            ),
            HistoricalBug::StrayLogNotRestored => description(
                "stray-log-not-restored",
                "Kafka 4.4.0, C07",
                "a replica that was removed while its broker was down starts empty if it is added again",
            ),
            HistoricalBug::HighWatermarkWaitsForAppend => description(
                "high-watermark-waits-for-append",
                "Kafka 4.4.0, H06",
                "a lower min.insync.replicas commits nothing until a log or the partition changes",
            ),
            HistoricalBug::DamageNotRepaired => description(
                "damage-not-repaired",
                "Kafka 4.4.0, D03",
                "a replica trusts its files, and keeps its role although they are damaged",
            ),
            HistoricalBug::DeletionNotCommitted => description(
                "deletion-not-committed",
                "Kafka 4.4.0, I02",
                "a replica that has missed a DeleteRecords serves those records when it leads",
            ),
        }
    }
}

thread_local! {
    /// The bugs that simulated nodes on this thread have.
    static SELECTED: Cell<BugSet> = const { Cell::new(BugSet::EMPTY) };
    /// The bugs in effect: `SELECTED` within a [`SimulationScope`], and none outside.
    static ON: Cell<BugSet> = const { Cell::new(BugSet::EMPTY) };
}

/// Whether `bug` is in effect.
#[inline]
pub fn is_active(bug: impl Into<HistoricalBug>) -> bool {
    ON.get().contains(bug.into())
}

/// Selects exactly these bugs for this thread's later [`SimulationScope`]s.
pub fn enable(bugs: &[HistoricalBug]) {
    SELECTED.set(bugs.iter().copied().fold(BugSet::EMPTY, BugSet::with));
}

/// Puts the selected bugs into effect until it is dropped. The simulator holds one only within its
/// own synchronous calls, where no code of a real node can run.
#[derive(Debug)]
#[must_use]
pub struct SimulationScope {
    outer: BugSet,
    /// The scope belongs to its thread, and cannot be held across an `await` in a spawned task.
    not_send: PhantomData<*const ()>,
}

impl SimulationScope {
    /// Enters a scope. Scopes can be nested.
    pub fn enter() -> Self {
        Self { outer: ON.replace(SELECTED.get()), not_send: PhantomData }
    }
}

impl Drop for SimulationScope {
    fn drop(&mut self) {
        ON.set(self.outer);
    }
}

/// Puts exactly these bugs into effect on this thread, for tests that call a state machine without
/// the simulator. Starting a real node on the thread turns them off.
#[cfg(feature = "historical-bugs")]
pub fn activate(bugs: &[HistoricalBug]) {
    enable(bugs);
    ON.set(SELECTED.get());
}

/// Turns off the bugs that are in effect on this thread.
pub fn disable() {
    ON.set(BugSet::EMPTY);
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn bugs_have_unique_names_and_are_listed_in_order() {
        for (at, bug) in HistoricalBug::ALL.iter().copied().enumerate() {
            assert_eq!(bug as usize, at);
            let same = HistoricalBug::ALL
                .iter()
                .filter(|b| b.description().name == bug.description().name);
            assert_eq!(same.count(), 1, "{bug:?}");
        }
    }

    #[test]
    fn selected_bugs_are_on_only_within_a_scope_even_if_it_unwinds() {
        let bug = HistoricalBug::AckedByAppendAlone;
        enable(&[bug]);
        assert!(!is_active(bug));
        let panicked = std::panic::catch_unwind(|| {
            let _outer = SimulationScope::enter();
            drop(SimulationScope::enter());
            std::panic::resume_unwind(Box::new(is_active(bug)));
        });
        assert_eq!(panicked.unwrap_err().downcast_ref::<bool>(), Some(&true));
        assert!(!is_active(bug));
    }

    #[test]
    #[cfg(feature = "historical-bugs")]
    fn only_the_bugs_that_were_set_are_on() {
        activate(&[HistoricalBug::ALL[0], HistoricalBug::ALL[15]]);
        let on: Vec<_> = HistoricalBug::ALL.iter().copied().filter(|bug| is_active(*bug)).collect();
        assert_eq!(on, [HistoricalBug::ALL[0], HistoricalBug::ALL[15]]);
        activate(&[]);
        assert!(!HistoricalBug::ALL.iter().copied().any(is_active));
    }
}
