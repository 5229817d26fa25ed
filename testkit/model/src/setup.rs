//! A cluster described independently of the backend that runs it.

use std::collections::BTreeMap;
use std::ops::Range;

use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

use crate::action::Text;
use crate::{NodeId, Preset};

const FIRST_CONTROLLER_ID: NodeId = 3000;

/// The size and configuration of a cluster.
#[derive(Clone, PartialEq, Debug, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields, default)]
#[non_exhaustive]
pub struct ClusterSetup {
    /// Number of brokers. Their ids start at 1.
    #[schema(minimum = 1, maximum = 16)]
    pub brokers: i32,
    /// Number of dedicated controllers. Their ids start at 3000. With 0, every broker is also a
    /// controller. The default is 1 with the fast preset, and otherwise 0.
    #[schema(minimum = 0, maximum = 5)]
    pub controllers: Option<i32>,
    /// A named set of configuration.
    pub preset: Option<Preset>,
    /// Configuration for every node. Overrides the preset.
    pub config: BTreeMap<String, Text>,
    /// Log directories per broker.
    #[schema(minimum = 1, maximum = 8)]
    pub log_dirs: usize,
    /// Whether broker N is in rack rN, with rack-aware fetching enabled (KIP-392).
    pub racks: bool,
}

impl Default for ClusterSetup {
    fn default() -> Self {
        Self {
            brokers: 3,
            controllers: None,
            preset: None,
            config: BTreeMap::new(),
            log_dirs: 1,
            racks: false,
        }
    }
}

impl ClusterSetup {
    /// Number of dedicated controllers.
    pub fn dedicated_controllers(&self) -> i32 {
        self.controllers.unwrap_or(self.preset.map_or(0, Preset::dedicated_controllers))
    }

    /// The ids of the brokers.
    pub fn broker_ids(&self) -> Range<NodeId> {
        1..self.brokers + 1
    }

    /// The ids of the controllers, whether dedicated or not.
    pub fn controller_ids(&self) -> Range<NodeId> {
        match self.dedicated_controllers() {
            0 => self.broker_ids(),
            count => FIRST_CONTROLLER_ID..FIRST_CONTROLLER_ID + count,
        }
    }

    /// The preset's configuration, overridden by `config`.
    pub fn settings(&self) -> BTreeMap<&str, &str> {
        let mut settings = BTreeMap::new();
        settings.extend(self.preset.map_or(&[][..], Preset::settings).iter().copied());
        settings.extend(self.config.iter().map(|(key, value)| (key.as_str(), value.0.trim())));
        settings
    }
}
