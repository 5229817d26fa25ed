//! Named sets of configuration for test clusters.

use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

/// A named set of configuration.
#[derive(Clone, Copy, Eq, PartialEq, Debug, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "kebab-case")]
#[non_exhaustive]
pub enum Preset {
    /// Short timeouts, and a dedicated controller so that every broker can die.
    Fast,
}

impl Preset {
    /// The configuration for every node.
    pub fn settings(self) -> &'static [(&'static str, &'static str)] {
        match self {
            Self::Fast => &[
                ("broker.session.timeout.ms", "800"),
                ("broker.heartbeat.interval.ms", "100"),
                ("replica.lag.time.max.ms", "1500"),
                ("replica.fetch.wait.max.ms", "200"),
                ("replica.fetch.backoff.ms", "50"),
                ("controller.quorum.election.timeout.ms", "300"),
                ("controller.quorum.fetch.timeout.ms", "600"),
                ("group.initial.rebalance.delay.ms", "0"),
            ],
        }
    }
}
