//! What must hold in every state.

use std::fmt;
use std::str::FromStr;

use controller::LeaderRecoveryState;
use protocol::NodeId;
use replication::FetchIsolation;
use serde::Serialize;
use testkit::sim::internal::definitions;

use crate::cluster::{State, Stepper};
use crate::records::Records;

/// A promise of the replication rules.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize)]
#[serde(rename_all = "kebab-case")]
pub enum Property {
    /// The leader has every acknowledged record, unless it has deleted it.
    Durability,
    /// A replica has only committed records below its high watermark.
    Agreement,
    /// Every member of the ISR or the ELR has every committed record.
    Completeness,
    /// The leader never reports a latest offset below one that a consumer may have seen.
    Monotonicity,
    /// Some assigned replica has each committed record, unless a fault has destroyed its last copy.
    Retention,
    /// The leader's maximal ISR has every replica that the controller may elect.
    MaximalIsr,
    /// Once all brokers are up and messages flow, all replicas of the target get in sync.
    Recovery,
}

impl Property {
    /// All properties. A state that violates several is reported under the first.
    pub const ALL: [Self; 7] = [
        Self::Durability,
        Self::Agreement,
        Self::Completeness,
        Self::Monotonicity,
        Self::Retention,
        Self::MaximalIsr,
        Self::Recovery,
    ];

    /// What it promises.
    pub fn promise(self) -> &'static str {
        match self {
            Self::Durability => "no acknowledged record is lost",
            Self::Agreement => "replicas agree below the high watermark",
            Self::Completeness => "every replica that may be elected is complete",
            Self::Monotonicity => "a consumer's view never goes back",
            Self::Retention => "only a fault removes the last copy of a committed record",
            Self::MaximalIsr => "the leader waits for every replica that may be elected",
            Self::Recovery => {
                "the partition can always regain a leader and a full ISR, and complete a reassignment"
            }
        }
    }
}

impl fmt::Display for Property {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.serialize(f)
    }
}

impl FromStr for Property {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        let found = Self::ALL.into_iter().find(|property| property.to_string() == text);
        found.ok_or_else(|| {
            format!("expected one of {}", Self::ALL.map(|it| it.to_string()).join(", "))
        })
    }
}

/// A property that does not hold.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Violation {
    pub(crate) property: Property,
    pub(crate) broker: NodeId,
    /// The records that the broker lacks, should not have, or hides.
    pub(crate) records: Records,
}

pub(crate) fn violation(stepper: &mut Stepper<'_>, state: &State) -> Option<Violation> {
    let settings = &stepper.model.settings;
    let mut checked =
        Property::ALL.into_iter().filter(|property| settings.properties.contains(property));
    checked.find_map(|property| {
        let (broker, records) = match property {
            Property::Retention => {
                let records = Some(unretained(state)).filter(|records| !records.is_empty())?;
                (state.controller.partition.preferred_leader(), records)
            }
            Property::Recovery => {
                (lagging_replica(&stepper.stuck_state(state)?), Records::default())
            }
            _ => settings.brokers().find_map(|id| Some((id, offending(state, property, id)?)))?,
        };
        Some(Violation { property, broker, records })
    })
}

/// The committed records that are on no assigned replica, and that no earlier fault has destroyed.
pub(crate) fn unretained(state: &State) -> Records {
    let missing = (state.committed - state.destroyed).iter().filter(|&(offset, epoch)| {
        let matched = |id| state.node(id).replica.log.lacks(Records::one(offset, epoch)).start();
        !definitions::retention(&state.controller.facts, matched, offset.next())
    });
    missing.collect()
}

/// The replica that is furthest from being in sync.
fn lagging_replica(state: &State) -> NodeId {
    let progress = |id: &NodeId| {
        let facts = &state.node(*id).replica.facts;
        (facts.high_watermark, facts.is_leader, facts.high_watermark == facts.log_end)
    };
    state.controller.target().min_by_key(progress).unwrap_or(NodeId::NONE)
}

/// The records that show how this broker violates a property of one replica, if it does.
fn offending(state: &State, property: Property, id: NodeId) -> Option<Records> {
    let replica = Some(state.node(id).replica).filter(|replica| replica.is_running)?;
    let (facts, partition, committed) = (&replica.facts, &state.controller.facts, state.committed);
    let leads = definitions::leads(facts, partition);
    let (holds, records) = match property {
        Property::Durability if leads => {
            let (lacking, end) = (replica.log.lacks(state.acknowledged), state.acknowledged.end());
            (definitions::leader_completeness(facts, partition, lacking.start(), end), lacking)
        }
        Property::Agreement => {
            let uncommitted = replica.log.contents.records - committed;
            (
                definitions::log_matching(facts, uncommitted.start()),
                uncommitted.below(facts.high_watermark),
            )
        }
        // A leader from outside both sets is checked once it serves, which shows what was lost.
        Property::Completeness
            if leads
                || state.controller.partition.leader_recovery_state
                    == LeaderRecoveryState::Recovered =>
        {
            let lacking = replica.log.lacks(committed);
            (
                definitions::candidate_completeness(
                    id,
                    partition,
                    lacking.start(),
                    committed.end(),
                ),
                lacking,
            )
        }
        Property::Monotonicity if leads => {
            let latest = replica
                .state
                .latest_offset(FetchIsolation::HighWatermark, &replica.log.facts())
                .ok()?;
            (
                definitions::monotonic_offsets(latest, committed.end()),
                committed - committed.below(latest),
            )
        }
        Property::MaximalIsr if leads => {
            (definitions::maximal_isr(facts, partition), Records::default())
        }
        _ => return None,
    };
    (!holds).then_some(records)
}
