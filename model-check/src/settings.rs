//! The partition that a search models, and its bounds.

use anyhow::{Result, ensure};
use protocol::NodeId;
use replication::bugs::HistoricalBug;
use serde::{Serialize, Serializer};
use testkit::model::action::Acks;

use crate::properties::Property;
use crate::records::{MAX_EPOCH, MAX_RECORDS};

pub(crate) const MAX_REPLICAS: usize = 4;
pub(crate) const MAX_FAULTS: u8 = 8;
pub(crate) const TOPIC: &str = "orders";

/// What to search.
#[derive(Clone, Debug, Serialize)]
pub struct Settings {
    /// The replication factor, which is also the number of brokers.
    pub replicas: u8,
    /// `min.insync.replicas`.
    pub min_isr: u8,
    /// The producer's `acks`.
    pub acks: Acks,
    /// `unclean.leader.election.enable`.
    pub unclean: bool,
    /// Whether a leaderless partition may stop waiting for a replica (C09).
    pub recovery_timeouts: bool,
    /// The bound on crashes, clean stops and network partitions.
    pub faults: u8,
    /// The bound on further crashes, which may lose unsynced records.
    pub power_losses: u8,
    /// The bound on further crashes, which may lose the whole volume.
    pub wipes: u8,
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
            replicas: 3,
            min_isr: 2,
            acks: Acks::All,
            unclean: false,
            recovery_timeouts: false,
            faults: 2,
            power_losses: 1,
            wipes: 0,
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
    pub(crate) fn validate(&self) -> Result<()> {
        let ranges = [
            ("replicas", self.replicas, 1, MAX_REPLICAS as u8),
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
        ensure!(self.acks != Acks::None, "--acks must be 1 or all; acks=0 acknowledges nothing");
        Ok(())
    }

    /// The bound on faults of all kinds together.
    pub(crate) fn all_faults(&self) -> u8 {
        self.faults + self.power_losses + self.wipes
    }

    /// The brokers, in the order of the assignment. Any other order gives the same states under
    /// other names.
    pub(crate) fn brokers(&self) -> impl Iterator<Item = NodeId> + Clone + use<> {
        (1..=i32::from(self.replicas)).map(NodeId)
    }

    pub(crate) fn topic_config(&self) -> [(&'static str, String); 3] {
        [
            ("min.insync.replicas", self.min_isr.to_string()),
            ("unclean.leader.election.enable", self.unclean.to_string()),
            // Retention runs only as a step, and then deletes all that it may.
            ("retention.bytes", 0.to_string()),
        ]
    }
}
