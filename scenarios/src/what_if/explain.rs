//! Names what a trial has shown, with its cause and a remedy.

use std::collections::BTreeSet;

use serde::Serialize;
use testkit::model::NodeId;
use testkit::model::internal::{GROUP_TOPIC, SHARE_STATE_TOPIC, TRANSACTION_TOPIC};

use super::Row;
use super::layout::Partition;
use super::trial::{Trial, Write};
use crate::output::count;

/// What stops, the worst first.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug, Serialize)]
#[serde(rename_all = "kebab-case")]
#[allow(missing_docs, reason = "`Row::summary` describes each")]
pub enum Effect {
    NoQuorum,
    NoLeader,
    UncleanElection,
    RejectsAcksAll,
    NoGroupCoordinator,
    NoTransactionCoordinator,
    NoShareCoordinator,
    OneCopy,
}

/// Why it stops.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
#[allow(missing_docs, reason = "`Cause::text` describes each")]
pub enum Cause {
    TooManyVoters,
    VoterDown,
    NoController,
    OneReplica,
    Placement,
    MinIsrIsFactor,
    MinIsrIsOne,
    NotInSync,
    UncleanAllowed,
}

/// The effects of a trial on `partition`. The causes only explain them.
pub(super) fn effects(
    trial: Trial,
    partition: &Partition,
    failed: &BTreeSet<NodeId>,
    is_voter_down: bool,
) -> Vec<(Effect, Cause)> {
    let factor = partition.replicas.len();
    let left = partition.replicas.iter().filter(|id| !failed.contains(id)).count();
    let cause = match trial.write {
        _ if factor == 1 => Cause::OneReplica,
        Write::Acknowledged(_) => Cause::MinIsrIsOne,
        Write::NoLeader if left == 0 => Cause::Placement,
        Write::NoLeader if trial.has_quorum || partition.isr.is_empty() => Cause::NotInSync,
        Write::NoLeader | Write::TimedOut => Cause::NoController,
        Write::Rejected if left >= partition.min_isr => Cause::NotInSync,
        Write::Rejected if partition.min_isr >= factor => Cause::MinIsrIsFactor,
        Write::Rejected => Cause::Placement,
    };
    let effect = match (trial.write, &*partition.topic) {
        (Write::Acknowledged(copies), _) => (copies == 1).then_some(Effect::OneCopy),
        (_, GROUP_TOPIC) => Some(Effect::NoGroupCoordinator),
        (_, TRANSACTION_TOPIC) => Some(Effect::NoTransactionCoordinator),
        (_, SHARE_STATE_TOPIC) => Some(Effect::NoShareCoordinator),
        (Write::NoLeader, _) => Some(Effect::NoLeader),
        _ => Some(Effect::RejectsAcksAll),
    };
    let voters = if is_voter_down { Cause::VoterDown } else { Cause::TooManyVoters };
    let quorum = (!trial.has_quorum).then_some((Effect::NoQuorum, voters));
    let unclean =
        trial.is_leader_unclean.then_some((Effect::UncleanElection, Cause::UncleanAllowed));
    [effect.map(|effect| (effect, cause)), quorum, unclean].into_iter().flatten().collect()
}

impl Row {
    /// What stops, as a phrase.
    pub fn summary(&self) -> String {
        let partitions = count(self.partitions.len(), "partition");
        match self.effect {
            Effect::NoQuorum => "the quorum is lost, so no leader or ISR can change".to_owned(),
            Effect::NoLeader => format!("no leader for {partitions}"),
            Effect::UncleanElection => format!("committed records can be lost in {partitions}"),
            Effect::RejectsAcksAll => format!("acks=all fails on {partitions}"),
            Effect::NoGroupCoordinator => {
                format!("no working coordinator for the groups of {partitions}")
            }
            Effect::NoTransactionCoordinator => {
                format!("no working coordinator for the transactions of {partitions}")
            }
            Effect::NoShareCoordinator => {
                format!("no working coordinator for the share groups of {partitions}")
            }
            Effect::OneCopy => format!("acks=all is acknowledged with one copy on {partitions}"),
        }
    }
}

impl Cause {
    fn words(self) -> (&'static str, &'static str) {
        match self {
            Self::TooManyVoters => (
                "at least half of the voters fail together",
                "place the voters so that fewer than half can fail together, as with one in each of 3 racks",
            ),
            Self::VoterDown => (
                "at least half of the voters are down, counting those that were down already",
                "start the controllers that are down first",
            ),
            Self::NoController => (
                "without the quorum, a failed broker stays the leader or in the ISR",
                "keep the quorum",
            ),
            Self::OneReplica => (
                "the replication factor is 1",
                "reassign them to 3 replicas, and set min.insync.replicas=2",
            ),
            Self::Placement => (
                "too many of their replicas are on the brokers that fail",
                "reassign them so that min.insync.replicas of each remain elsewhere, as with one replica in each of 3 racks",
            ),
            Self::MinIsrIsFactor => (
                "min.insync.replicas needs every replica",
                "add replicas, so that there is at least one more than min.insync.replicas",
            ),
            Self::MinIsrIsOne => (
                "min.insync.replicas is 1, and only the leader is in sync",
                "use at least 3 replicas with min.insync.replicas=2",
            ),
            Self::NotInSync => (
                "other replicas are down or out of sync",
                "bring those back, and wait until they are in the ISR",
            ),
            Self::UncleanAllowed => (
                "no in-sync replica remains, and unclean.leader.election.enable elects one that is behind",
                "wait until the other replicas are in the ISR, or turn unclean elections off",
            ),
        }
    }

    /// The cause, as a phrase.
    pub fn text(self) -> &'static str {
        self.words().0
    }

    /// What to do about it, as a phrase.
    pub fn remedy(self) -> &'static str {
        self.words().1
    }
}
