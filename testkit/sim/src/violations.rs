//! The invariant checker's verdict on a run: what it found, and what it covered.

use std::time::Duration;

use testkit_checker::invariants::{ShareCoverage, Violation};

use super::world::Simulation;

/// How much of a run the invariant checker has seen.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
#[non_exhaustive]
pub struct Coverage {
    /// Elapsed virtual time.
    pub simulated: Duration,
    /// Number of simulation steps.
    pub steps: u64,
    /// Committed records, including transaction markers, outside internal topics.
    pub records: u64,
    /// Whether the run gave up committed records, so that the invariants about them were dropped.
    pub allows_data_loss: bool,
    /// Acknowledged `acks=all` batches that were not compared with the committed log, because their
    /// topic was created or deleted while the request was in flight.
    pub unchecked_writes: u64,
    /// What the share group invariants have seen.
    pub share: ShareCoverage,
    /// What has happened in the remote tier.
    pub(crate) tier: TierCoverage,
    pub(crate) operations: OperationCoverage,
}

/// The administrative requests of random runs, and the states of partitions when they were sent.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub(crate) struct OperationCoverage {
    pub(crate) sent: u64,
    pub(crate) while_leaderless: u64,
    pub(crate) while_moving: u64,
}

/// The use that runs have made of tiered storage.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub(crate) struct TierCoverage {
    /// Runs whose cluster had a remote tier.
    pub(crate) runs: u64,
    /// Segments that leaders copied to the tier and then deleted locally.
    pub(crate) segments: u64,
    /// Fetches of a partition that were served from the tier.
    pub(crate) reads: u64,
    /// Those of them with `read_committed`.
    pub(crate) read_committed_reads: u64,
    /// Those of them by share consumers.
    pub(crate) share_reads: u64,
    /// Times that a follower replaced its log with one that continues the tier.
    pub(crate) follower_starts: u64,
    /// Remote segments that lost a file, its end or their directory.
    pub(crate) damaged_segments: u64,
    /// Files of stopped replicas that were deleted or shortened.
    pub(crate) damaged_local_files: u64,
    /// Times that the whole cluster was restored from a backup.
    pub(crate) restores: u64,
    /// Appended batches whose records have the timestamp -1.
    pub(crate) untimed_batches: u64,
}

impl Coverage {
    /// Adds what another run covered.
    pub fn merge(&mut self, other: Coverage) {
        self.simulated += other.simulated;
        self.steps += other.steps;
        self.records += other.records;
        self.allows_data_loss |= other.allows_data_loss;
        self.unchecked_writes += other.unchecked_writes;
        self.share.merge(other.share);
        self.tier.runs += other.tier.runs;
        self.tier.segments += other.tier.segments;
        self.tier.reads += other.tier.reads;
        self.tier.read_committed_reads += other.tier.read_committed_reads;
        self.tier.share_reads += other.tier.share_reads;
        self.tier.follower_starts += other.tier.follower_starts;
        self.tier.damaged_segments += other.tier.damaged_segments;
        self.tier.damaged_local_files += other.tier.damaged_local_files;
        self.tier.restores += other.tier.restores;
        self.tier.untimed_batches += other.tier.untimed_batches;
        self.operations.sent += other.operations.sent;
        self.operations.while_leaderless += other.operations.while_leaderless;
        self.operations.while_moving += other.operations.while_moving;
    }

    /// What a verdict covers of an operator's requests, if there were any.
    pub fn operations_summary(&self) -> Option<String> {
        let OperationCoverage { sent, while_leaderless, while_moving } = self.operations;
        (sent > 0).then(|| {
            format!(
                "operations: {sent} requests sent, {while_leaderless} while a partition had no leader, \
                 {while_moving} during a reassignment"
            )
        })
    }

    /// What a verdict covers of tiered storage, if a cluster had it.
    pub fn tiering_summary(&self) -> Option<String> {
        let TierCoverage { runs, segments, reads, follower_starts, .. } = self.tier;
        let TierCoverage { read_committed_reads, share_reads, untimed_batches, .. } = self.tier;
        let TierCoverage { damaged_segments, damaged_local_files, restores, .. } = self.tier;
        (runs > 0).then(|| {
            format!(
                "tiered storage in {runs} runs: {segments} segments copied and deleted locally, \
                 {reads} remote reads ({read_committed_reads} read_committed, {share_reads} by share \
                 consumers), {follower_starts} followers started from the tier; {damaged_segments} \
                 remote segments and {damaged_local_files} local files damaged, {restores} clusters \
                 restored, {untimed_batches} batches without timestamps"
            )
        })
    }

    /// What a verdict covers of share groups, if there were any.
    pub fn share_groups_summary(&self) -> Option<String> {
        let ShareCoverage { runs, accepted, redelivered, archived, removed, .. } = self.share;
        let ShareCoverage { leader_changes, coordinator_changes, .. } = self.share;
        let partly = match self.share.partly_checked_runs {
            0 => String::new(),
            count => format!("; an unclean election suspended some checks in {count} runs"),
        };
        (runs > 0).then(|| {
            format!(
                "share groups in {runs} runs: {accepted} records accepted, {archived} archived, \
                 {removed} deleted or aborted first, {redelivered} redeliveries; {leader_changes} \
                 leader and {coordinator_changes} share coordinator changes{partly}"
            )
        })
    }

    /// The line that a verdict needs if there are [`Coverage::unchecked_writes`].
    pub fn unchecked_writes_notice(&self) -> Option<String> {
        let count = self.unchecked_writes;
        let writes = if count == 1 { "write" } else { "writes" };
        let target = "a topic that was being created or deleted";
        (count > 0).then(|| format!("not checked: {count} acknowledged {writes} to {target}"))
    }
}

impl Simulation {
    /// How much has been checked so far.
    pub fn coverage(&self) -> Coverage {
        let partitions =
            self.cluster.partitions().filter(|(topic, ..)| !topic.name.starts_with("__"));
        let ids =
            partitions.filter_map(|(topic, index, _)| self.partition_id(&topic.name, index).ok());
        Coverage {
            simulated: self.now().0,
            steps: self.steps(),
            records: ids.map(|id| self.checker.true_high_watermark(&id).get().unsigned_abs()).sum(),
            allows_data_loss: self.checker.model().unclean_elections,
            unchecked_writes: self.observer.unchecked_writes,
            operations: self.observer.operations,
            share: self.checker.share_coverage(),
            tier: self
                .tier
                .as_ref()
                .map(|it| TierCoverage { runs: 1, ..it.coverage })
                .unwrap_or_default(),
        }
    }

    /// Stops reporting invariant violations as errors. [`Simulation::violations`] still lists them.
    pub fn continue_after_violations(&mut self) {
        self.tolerates_violations = true;
    }

    /// The invariant violations so far, in order.
    pub fn violations(&self) -> &[Violation] {
        self.checker.violations()
    }
}
