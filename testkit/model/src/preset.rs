//! Named sets of configuration for test clusters.

use std::str::FromStr;

use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

/// A named set of configuration.
///
/// ```
/// use testkit_model::Preset;
///
/// assert_eq!("fast".parse(), Ok(Preset::Fast));
/// assert_eq!(Preset::Fast.dedicated_controllers(), 1);
/// ```
#[derive(Clone, Copy, Eq, PartialEq, Debug, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "kebab-case")]
#[non_exhaustive]
pub enum Preset {
    /// Short timeouts, and a dedicated controller so that every broker can die.
    Fast,
}

/// `bench failover` measures the effect of these values.
const FAST: &[(&str, &str)] = &[
    // A failover takes the session timeout, one controller tick and one metadata commit.
    ("broker.session.timeout.ms", "600"),
    ("broker.heartbeat.interval.ms", "100"),
    ("highwater.controller.stall.compensation.enable", "true"),
    // A leader checks its ISR twice per lag time, so a follower leaves within 1.5 lag times.
    ("replica.lag.time.max.ms", "1500"),
    ("replica.fetch.wait.max.ms", "200"),
    ("replica.fetch.backoff.ms", "20"),
    ("controller.quorum.election.timeout.ms", "300"),
    ("controller.quorum.fetch.timeout.ms", "600"),
    // Members of classic groups choose their own session timeout, down to this minimum.
    ("group.initial.rebalance.delay.ms", "0"),
    ("group.min.session.timeout.ms", "100"),
    ("group.consumer.session.timeout.ms", "3000"),
    ("group.consumer.min.session.timeout.ms", "100"),
    ("group.consumer.heartbeat.interval.ms", "200"),
    ("group.consumer.min.heartbeat.interval.ms", "10"),
    ("group.consumer.assignment.interval.ms", "0"),
    ("group.share.session.timeout.ms", "3000"),
    ("group.share.min.session.timeout.ms", "100"),
    ("group.share.heartbeat.interval.ms", "200"),
    ("group.share.min.heartbeat.interval.ms", "10"),
    ("group.share.assignment.interval.ms", "0"),
    ("group.share.min.record.lock.duration.ms", "1000"),
    ("transaction.abort.timed.out.transaction.cleanup.interval.ms", "500"),
    // The first group or transaction waits for these logs to be created.
    ("offsets.topic.num.partitions", "3"),
    ("transaction.state.log.num.partitions", "3"),
    ("share.coordinator.state.topic.num.partitions", "3"),
];

impl Preset {
    /// The configuration for every node.
    pub fn settings(self) -> &'static [(&'static str, &'static str)] {
        match self {
            Self::Fast => FAST,
        }
    }

    /// Number of controllers that are not brokers.
    pub fn dedicated_controllers(self) -> i32 {
        match self {
            Self::Fast => 1,
        }
    }
}

impl FromStr for Preset {
    type Err = String;

    fn from_str(name: &str) -> Result<Self, String> {
        match name {
            "fast" => Ok(Self::Fast),
            _ => Err(format!("unknown preset {name:?}; the only preset is fast")),
        }
    }
}
