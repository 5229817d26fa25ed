//! The partition that a search models, and its bounds.

use anyhow::{Result, ensure};
use protocol::NodeId;
use replication::Rules;
use replication::bugs::HistoricalBug;
use serde::{Serialize, Serializer};
use testkit::model::action::Acks;

use crate::properties::Property;
use crate::records::{MAX_EPOCH, MAX_RECORDS};

pub(crate) const MAX_REPLICAS: usize = 4;
pub(crate) const MAX_FAULTS: u8 = 8;
pub(crate) const MIN_ISR: &str = "min.insync.replicas";
pub(crate) const TOPIC: &str = "orders";

/// What to search.
#[derive(Clone, Debug, Serialize)]
pub struct Settings {
    /// The rules that the nodes follow.
    pub rules: Rules,
    /// Whether the cluster has eligible leader replicas.
    pub elr: bool,
    /// Whether the topic has `flush.messages=1`.
    pub flush: bool,
    /// The replication factor at the start.
    pub replicas: u8,
    /// The number of brokers, of which the first have the replicas.
    pub brokers: u8,
    /// `min.insync.replicas`.
    pub min_isr: u8,
    /// The producer's `acks`.
    pub acks: Acks,
    /// `unclean.leader.election.enable`.
    pub unclean: bool,
    /// The bound on crashes, clean stops and network partitions.
    pub faults: u8,
    /// The bound on further crashes, which may lose unsynced records.
    pub power_losses: u8,
    /// The bound on further crashes, which may lose the whole volume.
    pub wipes: u8,
    /// The bound on administrative requests and controller failovers.
    pub operations: u8,
    /// The bound on the records that are written.
    pub records: u8,
    /// The highest leader epoch.
    pub epochs: u8,
    /// The bound on DeleteRecords requests and deletions by retention.
    pub deletions: u8,
    /// The bound on delays, in which one broker's messages are late, beyond the unused faults.
    pub delays: u8,
    /// The properties to check.
    pub properties: Vec<Property>,
    /// The historical bugs that the nodes have.
    #[serde(serialize_with = "bug_names")]
    pub bugs: Vec<HistoricalBug>,
}

fn bug_names<S: Serializer>(bugs: &[HistoricalBug], serializer: S) -> Result<S::Ok, S::Error> {
    serializer.collect_seq(bugs.iter().map(|bug| bug.name()))
}

impl Default for Settings {
    fn default() -> Self {
        Self {
            rules: Rules::HIGHWATER,
            elr: true,
            flush: false,
            replicas: 3,
            brokers: 3,
            min_isr: 2,
            acks: Acks::All,
            unclean: false,
            faults: 2,
            power_losses: 1,
            wipes: 0,
            operations: 0,
            records: 2,
            epochs: 10,
            deletions: 0,
            delays: 0,
            properties: Property::ALL.to_vec(),
            bugs: Vec::new(),
        }
    }
}

impl Settings {
    /// Small bounds that reach these bugs, if one of them needs an operation.
    pub fn reaching(bugs: &[HistoricalBug]) -> Option<Self> {
        let small = Self {
            replicas: 2,
            brokers: 2,
            min_isr: 1,
            power_losses: 0,
            operations: 1,
            ..Self::default()
        };
        bugs.iter().find_map(|bug| match bug {
            HistoricalBug::ReassignmentDropsEligible => {
                Some(Self { replicas: 1, brokers: 3, operations: 2, ..small.clone() })
            }
            HistoricalBug::FollowerIgnoresEpochBump => {
                Some(Self { replicas: 3, brokers: 3, ..small.clone() })
            }
            HistoricalBug::StaleMinIsrShrink | HistoricalBug::MinIsrChangeStrandsPartition => {
                Some(small.clone())
            }
            _ => None,
        })
    }

    pub(crate) fn validate(&self) -> Result<()> {
        ensure!(
            self.brokers >= self.replicas,
            "--brokers must be at least --replicas, which is {}",
            self.replicas
        );
        let ranges = [
            ("replicas", self.replicas, 1, MAX_REPLICAS as u8),
            ("brokers", self.brokers, self.replicas, MAX_REPLICAS as u8),
            ("operations", self.operations, 0, MAX_FAULTS),
            ("min-isr", self.min_isr, 1, self.replicas),
            ("faults", self.faults, 0, MAX_FAULTS),
            ("power-losses", self.power_losses, 0, MAX_FAULTS),
            ("wipes", self.wipes, 0, MAX_FAULTS),
            ("records", self.records, 1, MAX_RECORDS),
            ("epochs", self.epochs, 0, MAX_EPOCH),
            ("delays", self.delays, 0, MAX_FAULTS),
            ("deletions", self.deletions, 0, MAX_FAULTS),
        ];
        for (flag, value, min, max) in ranges {
            ensure!(
                (min..=max).contains(&value),
                "--{flag} must be from {min} to {max}, but is {value}"
            );
        }
        let all = self.all_faults();
        ensure!(
            all <= MAX_FAULTS,
            "--faults, --power-losses and --wipes add up to {all}; the limit is {MAX_FAULTS}"
        );
        ensure!(
            self.brokers == self.replicas || self.operations > 0,
            "only a reassignment can use the spare brokers of --brokers; add --operations"
        );
        ensure!(self.acks != Acks::None, "--acks must be 1 or all; acks=0 acknowledges nothing");
        Ok(())
    }

    /// The bound on faults of all kinds together.
    pub(crate) fn all_faults(&self) -> u8 {
        self.faults + self.power_losses + self.wipes
    }

    /// The bound on faults, delays, operations and deletions together.
    pub(crate) fn all_events(&self) -> u8 {
        self.all_faults() + self.delays + self.operations + self.deletions
    }

    /// What can happen in a real cluster, but not in this search.
    pub(crate) fn left_out(&self) -> Vec<&'static str> {
        let (has_operations, loses_data) =
            (self.operations > 0, self.power_losses + self.wipes > 0);
        let all = [
            (self.power_losses == 0, "power losses (--power-losses)"),
            (self.wipes == 0, "wiped volumes (--wipes)"),
            (self.deletions == 0, "DeleteRecords and retention (--deletions)"),
            (
                !has_operations,
                "reassignments, min ISR changes, unregistration and controller failovers (--operations)",
            ),
            (
                has_operations,
                "reassignments in descending or mixed order, and unregistering a running or spare broker",
            ),
            (
                has_operations && loses_data && self.min_isr > 1,
                "runs that lower the min ISR or the replication factor, and lose data on that many replicas",
            ),
            (self.elr, "clusters without the ELR (--no-elr)"),
            (true, "other operations, controlled shutdown and restored backups"),
            (true, "brokers that never return"),
            (true, "fetch sessions, transactions, compaction and tiered storage"),
        ];
        all.into_iter().filter_map(|(is_left_out, what)| is_left_out.then_some(what)).collect()
    }

    /// The first replicas.
    pub(crate) fn assignment(&self) -> Vec<i32> {
        (1..=self.replicas.into()).collect()
    }

    /// The brokers, in the order of the assignment. Any other order gives the same states under
    /// other names.
    pub(crate) fn brokers(&self) -> impl Iterator<Item = NodeId> + Clone + use<> {
        (1..=i32::from(self.brokers)).map(NodeId)
    }

    pub(crate) fn topic_config(&self) -> Vec<(&'static str, String)> {
        let mut config = vec![
            (MIN_ISR, self.min_isr.to_string()),
            ("unclean.leader.election.enable", self.unclean.to_string()),
            // Retention runs only as a step, and then deletes all that it may.
            ("retention.bytes", 0.to_string()),
        ];
        config.extend(self.flush.then(|| ("flush.messages", 1.to_string())));
        config
    }
}
