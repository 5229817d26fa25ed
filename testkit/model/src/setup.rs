//! A cluster described independently of the backend that runs it, and the configuration that follows
//! from the description.

use std::collections::BTreeMap;
use std::ops::Range;

use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

use crate::action::Text;
use crate::config::is_ignored;
use crate::text::quote;
use crate::{BackendKind, NodeId, Preset, Rules, Topology};

const LAG_TIME: &str = "replica.lag.time.max.ms";
const FETCH_WAIT: &str = "replica.fetch.wait.max.ms";
const SOCKET_TIMEOUT: &str = "replica.socket.timeout.ms";

/// Short default timeouts, in the simulator and on real nodes. Waiting costs real nodes time, whereas
/// the simulator pays for each heartbeat and fetch.
const TIMEOUTS: [(&str, &str, &str); 8] = [
    ("broker.session.timeout.ms", "1800", "1500"),
    ("broker.heartbeat.interval.ms", "400", "200"),
    (LAG_TIME, "3000", "2000"),
    (FETCH_WAIT, "300", "200"),
    ("replica.fetch.backoff.ms", "100", "50"),
    ("replica.high.watermark.checkpoint.interval.ms", "1000", "200"),
    ("controller.quorum.election.timeout.ms", "400", "300"),
    ("controller.quorum.fetch.timeout.ms", "800", "600"),
];

/// Replaces the preset's timeouts on Apache Kafka. It does not compensate for stalls, and a JVM on a
/// busy machine would be fenced.
const KAFKA_PRESET: [(&str, &str); 4] = [
    ("broker.session.timeout.ms", "2000"),
    (LAG_TIME, "4000"),
    ("controller.quorum.election.timeout.ms", "1000"),
    ("controller.quorum.fetch.timeout.ms", "2000"),
];

/// The simulator's further defaults. Real nodes keep Kafka's, which real clients expect.
const SIMULATED: [(&str, &str); 15] = [
    (SOCKET_TIMEOUT, "1500"),
    ("controller.quorum.request.timeout.ms", "1500"),
    ("request.timeout.ms", "6000"),
    ("log.dir.failure.timeout.ms", "7200"),
    // Rebalances finish and transactions time out within a run.
    ("group.initial.rebalance.delay.ms", "300"),
    ("group.min.session.timeout.ms", "500"),
    ("group.consumer.session.timeout.ms", "1500"),
    ("group.consumer.min.session.timeout.ms", "500"),
    ("group.consumer.heartbeat.interval.ms", "300"),
    ("group.consumer.min.heartbeat.interval.ms", "100"),
    ("group.consumer.assignment.interval.ms", "200"),
    ("transaction.abort.timed.out.transaction.cleanup.interval.ms", "1000"),
    // Every log and index is in memory.
    ("offsets.topic.num.partitions", "1"),
    ("transaction.state.log.num.partitions", "1"),
    ("log.index.size.max.bytes", "65536"),
];

/// Enables fetching from the replica in the consumer's rack.
const RACK_AWARE: (&str, &str) =
    ("replica.selector.class", "org.apache.kafka.common.replica.RackAwareReplicaSelector");

/// The keys whose defaults keep groups and transactions from working on fewer than three brokers.
const INTERNAL_TOPIC_KEYS: [&str; 3] = [
    "offsets.topic.replication.factor",
    "transaction.state.log.replication.factor",
    "transaction.state.log.min.isr",
];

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
    /// Makes the quorum dynamic (KIP-853): this many brokers start as voters, and the others can be
    /// added. Excludes dedicated controllers.
    #[schema(minimum = 1, maximum = 16)]
    #[serde(skip_serializing_if = "Option::is_none")]
    pub initial_voters: Option<i32>,
    /// A named set of configuration.
    pub preset: Option<Preset>,
    /// Configuration for every node. Overrides the preset.
    pub config: BTreeMap<String, Text>,
    /// Log directories per broker.
    #[schema(minimum = 1, maximum = 8)]
    pub log_dirs: usize,
    /// Whether broker N is in rack rN, with rack-aware fetching enabled (KIP-392).
    pub racks: bool,
    /// The rules that the nodes follow: `highwater` (the default), `kafka`, or names of single
    /// differences from Kafka, separated by commas.
    #[schema(value_type = String)]
    #[serde(skip_serializing_if = "is_highwater")]
    pub rules: Rules,
    /// Whether the cluster starts with eligible leader replicas (KIP-966). The default is true.
    #[serde(skip_serializing_if = "Clone::clone")]
    pub elr: bool,
}

fn is_highwater(rules: &Rules) -> bool {
    *rules == Rules::HIGHWATER
}

impl Default for ClusterSetup {
    fn default() -> Self {
        Self {
            brokers: 3,
            controllers: None,
            initial_voters: None,
            preset: None,
            config: BTreeMap::new(),
            log_dirs: 1,
            racks: false,
            rules: Rules::HIGHWATER,
            elr: true,
        }
    }
}

impl ClusterSetup {
    /// A cluster of `brokers` brokers, each of which is also a controller.
    ///
    /// ```
    /// use testkit_model::{BackendKind, ClusterSetup};
    ///
    /// let setup = ClusterSetup::with_brokers(1).set("socket.send.buffer.bytes", 4096);
    /// assert_eq!(setup.properties(BackendKind::Real)["offsets.topic.replication.factor"], "1");
    /// assert_eq!(setup.ignored_keys(BackendKind::Simulated), ["socket.send.buffer.bytes"]);
    /// ```
    pub fn with_brokers(brokers: i32) -> Self {
        Self { brokers, ..Self::default() }
    }

    /// Sets a configuration key on every node.
    #[must_use]
    pub fn set(mut self, key: &str, value: impl ToString) -> Self {
        self.config.insert(key.to_owned(), Text(value.to_string()));
        self
    }

    /// Checks that the numbers of nodes fit together.
    ///
    /// # Errors
    /// Returns the conflict.
    pub fn check(&self) -> Result<(), String> {
        match self.initial_voters {
            Some(_) if self.dedicated_controllers() > 0 => {
                Err("dedicated controllers form a static quorum; remove initial_voters".into())
            }
            Some(voters) if !(1..=self.brokers).contains(&voters) => Err(format!(
                "initial_voters is {voters}; it must be between 1 and the number of brokers, {}",
                self.brokers
            )),
            _ if self.topology().node_ids().is_empty() => Err("the cluster has no nodes".into()),
            _ => Ok(()),
        }
    }

    /// The nodes and their roles.
    pub fn topology(&self) -> Topology {
        match (self.dedicated_controllers(), self.initial_voters) {
            (0, None) => Topology::combined(self.brokers, self.brokers),
            (0, Some(voters)) => Topology::dynamic(self.brokers, voters),
            (controllers, _) => Topology::dedicated(self.brokers, controllers),
        }
    }

    /// Number of dedicated controllers.
    pub fn dedicated_controllers(&self) -> i32 {
        let preset = self.preset.filter(|_| self.initial_voters.is_none());
        self.controllers.unwrap_or(preset.map_or(0, Preset::dedicated_controllers))
    }

    /// The ids of the brokers.
    pub fn broker_ids(&self) -> Range<NodeId> {
        self.topology().brokers
    }

    /// The ids of the controllers, whether dedicated or not.
    pub fn controller_ids(&self) -> Range<NodeId> {
        self.topology().controllers
    }

    /// The preset's configuration, overridden by `config`.
    pub fn settings(&self) -> BTreeMap<&str, &str> {
        let mut settings = BTreeMap::new();
        settings.extend(self.preset.map_or(&[][..], Preset::settings).iter().copied());
        settings.extend(self.config.iter().map(|(key, value)| (key.as_str(), value.0.trim())));
        settings
    }

    /// The configuration that all nodes have on `backend`: its defaults, overridden by
    /// [`ClusterSetup::settings`]. The host adds each node's identity, addresses and directories.
    pub fn properties(&self, backend: BackendKind) -> BTreeMap<&str, &str> {
        let settings = self.settings();
        let mut properties = match backend {
            BackendKind::Simulated => simulated_defaults(&settings),
            _ => TIMEOUTS.iter().map(|(key, _, real)| (*key, *real)).collect(),
        };
        properties.extend(self.racks.then_some(RACK_AWARE));
        if self.brokers < 3 {
            let factor = if self.brokers == 2 { "2" } else { "1" };
            properties.extend(INTERNAL_TOPIC_KEYS.map(|key| (key, factor)));
        }
        properties.extend(settings);
        if backend == BackendKind::Kafka && self.preset.is_some() {
            properties.extend(
                KAFKA_PRESET.into_iter().filter(|(key, _)| !self.config.contains_key(*key)),
            );
        }
        properties.retain(|key, _| backend != BackendKind::Kafka || !is_ignored(key, backend));
        properties
    }

    /// The keys of `config` that have no effect on `backend`.
    pub fn ignored_keys(&self, backend: BackendKind) -> Vec<&str> {
        self.config.keys().map(String::as_str).filter(|key| is_ignored(key, backend)).collect()
    }

    /// A line that names the [ignored keys](ClusterSetup::ignored_keys), if there are any.
    pub fn ignored_notice(&self, backend: BackendKind) -> Option<String> {
        let keys: Vec<String> = self.ignored_keys(backend).into_iter().map(quote).collect();
        (!keys.is_empty()).then(|| format!("ignored by the {backend} backend: {}", keys.join(", ")))
    }
}

/// The simulator's defaults, adjusted so that none conflicts with `settings`.
fn simulated_defaults<'a>(settings: &BTreeMap<&str, &'a str>) -> BTreeMap<&'a str, &'a str> {
    let timeouts = TIMEOUTS.iter().map(|(key, simulated, _)| (*key, *simulated));
    let mut defaults: BTreeMap<&str, &str> = timeouts.chain(SIMULATED).collect();
    let millis = |text: &str| text.parse::<i64>().ok();
    for limit in [LAG_TIME, SOCKET_TIMEOUT].iter().filter_map(|key| settings.get(key)) {
        if millis(limit).is_some() && millis(limit) < millis(defaults[FETCH_WAIT]) {
            defaults.insert(FETCH_WAIT, limit);
        }
    }
    if let Some(wait) =
        settings.get(FETCH_WAIT).filter(|it| millis(it) > millis(defaults[SOCKET_TIMEOUT]))
    {
        defaults.insert(SOCKET_TIMEOUT, wait);
    }
    defaults
}

/// Checks that Apache Kafka can have this set-up behind the proxies, which speak only plaintext.
///
/// # Errors
/// Names what it cannot have.
pub fn check_kafka_setup(setup: &ClusterSetup) -> Result<(), String> {
    const WORDS: [&str; 6] = ["listener", "listeners", "ssl", "sasl", "security", "authorizer"];
    let is_secured = |key: &&String| key.split('.').any(|word| WORDS.contains(&word));
    match setup.config.keys().find(is_secured) {
        Some(key) => Err(format!(
            "the kafka backend has only plaintext listeners without ACLs, so it cannot set {}",
            quote(key)
        )),
        None if setup.initial_voters.is_some() => {
            Err("the kafka backend has a static quorum".into())
        }
        None => Ok(()),
    }
}
