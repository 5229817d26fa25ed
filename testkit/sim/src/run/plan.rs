//! Configuration of random runs: workload and enabled faults.

use std::time::Duration;

use replication::Rules;

use super::generate::FaultPattern;
use super::share_groups::ShareGroups;

/// The kinds of faults a run may inject.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Faults {
    /// Process kills. The page cache survives.
    pub crashes: bool,
    /// Power loss, on one node at a time; see [`testkit_checker::invariants::FaultModel`].
    pub lossy_crashes: bool,
    /// Controlled shutdowns.
    pub stops: bool,
    /// Process pauses.
    pub freezes: bool,
    /// Network partitions: one-way or two-way, on one plane or both.
    pub cuts: bool,
    /// Random message loss.
    pub loss: bool,
    /// Temporary holds of one message or of all messages of a type.
    pub holds: bool,
    /// Added network latency.
    pub slow: bool,
    /// Wall-clock jumps.
    pub clock_jumps: bool,
    /// Wall-clock drift.
    pub clock_drifts: bool,
    /// Added disk latency, and syncs that stall for up to 1.5 s.
    pub slow_disks: bool,
    /// Full or failed disks, followed by a repair and restart.
    pub broken_disks: bool,
    /// One-shot I/O faults: errors, torn writes and silent corruption.
    pub single_calls: bool,
    /// Bit rot in CRC-protected bytes, on one disk at a time. The disk is then replaced, so this is
    /// a total data loss on that node and also requires `lossy_crashes`. With both, some runs also
    /// damage one file of any kind, which its node must repair by itself.
    pub bit_flips: bool,
    /// Partition reassignments.
    pub reassignments: bool,
    /// Preferred leader elections.
    pub elections: bool,
    /// Frequent metadata snapshots, so that lagging nodes catch up from a snapshot.
    pub snapshots: bool,
}

impl Faults {
    /// Every kind.
    pub const ALL: Faults = Faults {
        crashes: true,
        lossy_crashes: true,
        stops: true,
        freezes: true,
        cuts: true,
        loss: true,
        holds: true,
        slow: true,
        clock_jumps: true,
        clock_drifts: true,
        slow_disks: true,
        broken_disks: true,
        single_calls: true,
        bit_flips: true,
        reassignments: true,
        elections: true,
        snapshots: true,
    };

    /// No faults.
    pub const NONE: Faults = Faults {
        crashes: false,
        lossy_crashes: false,
        stops: false,
        freezes: false,
        cuts: false,
        loss: false,
        holds: false,
        slow: false,
        clock_jumps: false,
        clock_drifts: false,
        slow_disks: false,
        broken_disks: false,
        single_calls: false,
        bit_flips: false,
        reassignments: false,
        elections: false,
        snapshots: false,
    };
}

/// The workload and faults from which random runs are generated.
#[derive(Clone, PartialEq, Eq, Debug)]
#[non_exhaustive]
pub struct SimPlan {
    /// Length of the fault injection phase, in virtual time.
    pub duration: Duration,
    /// Mean interval between opportunities to inject a fault.
    pub pause: Duration,
    /// The enabled individual faults.
    pub faults: Faults,
    /// The enabled fault patterns, including wiped and restored disks.
    pub patterns: Vec<FaultPattern>,
    /// Delay between a producer's batches; zero picks one at random.
    pub interval: Duration,
    /// The topic's partition count, from 1 to [`SimPlan::MAX_PARTITIONS`]. The first three are busy,
    /// and the others are mostly idle.
    pub partitions: i32,
    /// Timeout for each phase of recovery after the faults are cleared, in virtual time.
    pub recovery_timeout: Duration,
    /// `min.insync.replicas`; 0 picks 1 or 2 at random.
    pub min_isr: i32,
    /// Whether unclean elections are allowed.
    pub unclean: bool,
    /// Number of classic consumer group members.
    pub members: usize,
    /// Number of KIP-848 members in the same group. If nonzero, members of both protocols join and
    /// leave during the run.
    pub kip848_members: usize,
    /// Number of transactional producers. Also adds a `read_committed` consumer per partition,
    /// producer fencing and coordinator faults. Ignored with unclean elections.
    pub transactions: usize,
    /// Which runs also have share groups, with their own topic, producers and faults.
    pub share_groups: ShareGroups,
    /// Whether an operator sends administrative requests during the faults. `None` selects one seed in
    /// four, if the plan has reassignments and no tiered storage.
    pub operations: Option<bool>,
    /// Compact the topic and `__consumer_offsets`, with small segments and an aggressive cleaner.
    pub cleaning: bool,
    /// Use tiered storage (KIP-405), with small segments, short local retention, consumers that start
    /// late and faults of the tier. Some runs delete records. Ignored with `cleaning`.
    pub tiering: bool,
    /// Assign racks and add two consumers that fetch from followers (KIP-392). One of them
    /// validates its position with OffsetForLeaderEpoch (KIP-320).
    pub racks: bool,
    /// See [`crate::SimSetup::late_ends`]. Some runs are expected to fail with this enabled.
    pub late_ends: bool,
    /// The rules that the nodes follow.
    pub rules: Rules,
    /// Whether the cluster starts with eligible leader replicas (KIP-966).
    pub elr: bool,
    /// Historical bugs to enable.
    pub bugs: Vec<replication::bugs::HistoricalBug>,
    /// See [`crate::SimSetup::full_check`].
    pub full_check: bool,
}

impl SimPlan {
    /// The limit of [`SimPlan::partitions`].
    pub const MAX_PARTITIONS: i32 = 1000;

    pub(super) fn all_partitions(&self) -> i32 {
        self.partitions.clamp(1, Self::MAX_PARTITIONS)
    }

    /// The number of leading partitions that have continuous load and that faults can name.
    pub(super) fn busy_partitions(&self) -> i32 {
        self.partitions.clamp(1, 3)
    }
}

impl Default for SimPlan {
    fn default() -> Self {
        Self {
            duration: Duration::from_secs(6),
            pause: Duration::from_millis(400),
            faults: Faults::ALL,
            patterns: [&FaultPattern::ALL[..], &FaultPattern::DISK_LOSSES].concat(),
            interval: Duration::ZERO,
            partitions: 1,
            recovery_timeout: Duration::from_secs(40),
            min_isr: 0,
            unclean: false,
            members: 0,
            kip848_members: 0,
            transactions: 0,
            share_groups: ShareGroups::default(),
            operations: None,
            cleaning: false,
            tiering: false,
            racks: false,
            late_ends: false,
            rules: Rules::HIGHWATER,
            elr: true,
            bugs: Vec::new(),
            full_check: false,
        }
    }
}
