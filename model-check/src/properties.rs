//! What must hold in every state.

use std::fmt;
use std::str::FromStr;

use controller::LeaderRecoveryState;
use protocol::NodeId;
use replication::FetchIsolation;
use serde::Serialize;

use crate::cluster::State;
use crate::records::Records;
use crate::settings::Settings;

/// A promise of the replication rules.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize)]
#[serde(rename_all = "lowercase")]
pub enum Property {
    /// The leader has every acknowledged record, unless it has deleted it.
    Durability,
    /// A replica has only committed records below its high watermark.
    Agreement,
    /// Every member of the ISR or the ELR has every committed record.
    Completeness,
    /// The leader never reports a latest offset below one that a consumer may have seen.
    Monotonicity,
}

impl Property {
    /// All properties. A state that violates several is reported under the first.
    pub const ALL: [Self; 4] =
        [Self::Durability, Self::Agreement, Self::Completeness, Self::Monotonicity];

    /// What it promises.
    pub fn promise(self) -> &'static str {
        match self {
            Self::Durability => "no acknowledged record is lost",
            Self::Agreement => "replicas agree below the high watermark",
            Self::Completeness => "every replica that may be elected is complete",
            Self::Monotonicity => "a consumer's view never goes back",
        }
    }
}

impl fmt::Display for Property {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&format!("{self:?}").to_lowercase())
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

pub(crate) fn violation(settings: &Settings, state: &State) -> Option<Violation> {
    let checked =
        Property::ALL.into_iter().filter(|property| settings.properties.contains(property));
    let pairs =
        checked.flat_map(|property| settings.brokers().map(move |broker| (property, broker)));
    pairs
        .map(|(property, broker)| Violation {
            property,
            broker,
            records: offending(state, property, broker),
        })
        .find(|violation| !violation.records.is_empty())
}

fn offending(state: &State, property: Property, id: NodeId) -> Records {
    let (replica, partition) = (state.node(id).replica, &state.controller.partition);
    let leads = replica.state.is_leader() && replica.state.leader_epoch() == partition.leader_epoch;
    match property {
        Property::Durability if leads => replica.log.lacks(state.acknowledged),
        Property::Agreement if replica.is_running => {
            replica.log.contents.records.below(replica.high_watermark()) - state.committed
        }
        Property::Completeness if replica.is_running => {
            // A leader from outside both sets is checked once it serves, which shows what was lost.
            let is_member = match partition.leader_recovery_state {
                LeaderRecoveryState::Recovering => leads,
                LeaderRecoveryState::Recovered => {
                    partition.isr.contains(&id) || partition.eligible_leader_replicas.contains(&id)
                }
            };
            if is_member { replica.log.lacks(state.committed) } else { Records::default() }
        }
        Property::Monotonicity if leads => {
            let latest =
                replica.state.latest_offset(FetchIsolation::HighWatermark, &replica.log.facts());
            latest.map_or(Records::default(), |latest| {
                state.committed - state.committed.below(latest)
            })
        }
        _ => Records::default(),
    }
}
