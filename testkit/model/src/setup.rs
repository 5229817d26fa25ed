//! A cluster described independently of the backend that runs it, and the configuration that follows
//! from the description.

use std::collections::BTreeMap;
use std::ops::Range;

use serde::{Deserialize, Deserializer, Serialize, Serializer, de, ser};
use serde_json::{Map, Value};
use utoipa::ToSchema;
use utoipa::openapi::schema::{AnyOfBuilder, ArrayBuilder, ObjectBuilder, Type};

use crate::action::Text;
use crate::config::is_ignored;
use crate::text::quote;
use crate::{
    BackendKind, FIRST_CONTROLLER_ID, KafkaVersion, NodeId, Preset, Rules, Topology, racks,
};

/// The limit of a file.
pub const MAX_BROKERS: usize = 64;
/// The keys of a file that take a number or ids, each with the field for the ids.
const ID_LISTS: [(&str, &str); 2] =
    [("brokers", "broker_list"), ("controllers", "controller_list")];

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

/// The key of the minimum ISR size, for a broker and for a topic.
pub const MIN_ISR_KEY: &str = "min.insync.replicas";

/// The `min.insync.replicas` of a cluster that Highwater sets up for a user's clients, if it is not
/// Kafka's. With 1, a leader that is cut off acknowledges writes that only it has. Fewer than three brokers
/// keep that, because they could not do without one. Scenario files have Kafka's default.
pub fn default_min_isr(brokers: usize) -> Option<i32> {
    (brokers >= 3).then_some(2)
}

/// The size and configuration of a cluster.
#[derive(Clone, PartialEq, Debug, Serialize, Deserialize, ToSchema)]
#[serde(remote = "Self", deny_unknown_fields, default)]
#[non_exhaustive]
pub struct ClusterSetup {
    /// Number of brokers. Their ids start at 1, unless they are listed.
    #[schema(schema_with = broker_schema)]
    pub brokers: i32,
    /// The ids of that many brokers, which a file writes under `brokers`.
    #[schema(ignore)]
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub broker_list: Vec<NodeId>,
    /// The ids of the controllers, which a file writes under `controllers`. They can be brokers too.
    #[schema(ignore)]
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub controller_list: Vec<NodeId>,
    /// Number of dedicated controllers. Their ids start at 3000. With 0, every broker is also a
    /// controller. The default is 1 with the fast preset, and otherwise 0.
    #[schema(schema_with = controller_schema)]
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
    #[schema(schema_with = racks::schema)]
    pub racks: bool,
    /// The racks as failure domains, which a file also writes under `racks`. A name goes to the
    /// brokers in turn, and again to the dedicated controllers. `ID=NAME` names one node's rack.
    #[schema(ignore)]
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub rack_names: Vec<String>,
    /// The rules that the nodes follow: `highwater` (the default), `kafka`, or names of single
    /// differences from Kafka, separated by commas.
    #[schema(value_type = String)]
    #[serde(skip_serializing_if = "is_highwater")]
    pub rules: Rules,
    /// Whether the cluster starts with eligible leader replicas (KIP-966). The default is true.
    #[serde(skip_serializing_if = "Clone::clone")]
    pub elr: bool,
    /// The release of Apache Kafka whose API versions and features clients see, such as `3.9`.
    #[schema(schema_with = version_text::schema)]
    #[serde(skip_serializing_if = "Option::is_none", with = "version_text")]
    pub kafka_version: Option<KafkaVersion>,
}

impl Serialize for ClusterSetup {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        let mut fields =
            Self::serialize(self, serde_json::value::Serializer).map_err(ser::Error::custom)?;
        if let Some(fields) = fields.as_object_mut().filter(|_| !self.racks)
            && fields.shift_remove("rack_names").is_some()
        {
            fields["racks"] = racks::value_of(&self.rack_names);
        }
        for (key, list) in ID_LISTS {
            if let Some(ids) = fields.as_object_mut().and_then(|fields| fields.shift_remove(list)) {
                fields[key] = ids;
            }
        }
        fields.serialize(serializer)
    }
}

impl<'de> Deserialize<'de> for ClusterSetup {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        let mut fields = Map::deserialize(deserializer)?;
        if let Some(racks) = fields.get_mut("racks").filter(|racks| !racks.is_boolean()) {
            let entries = racks::entries_of(racks).map_err(de::Error::custom)?;
            *racks = false.into();
            fields.insert("rack_names".to_owned(), entries.into());
        }
        for (key, list) in ID_LISTS {
            if let Some(Value::Array(ids)) = fields.get(key).cloned() {
                fields[key] = if key == "brokers" { ids.len().into() } else { Value::Null };
                fields.insert(list.to_owned(), ids.into());
            }
        }
        Self::deserialize(Value::Object(fields)).map_err(de::Error::custom)
    }
}

fn broker_schema() -> AnyOfBuilder {
    count_or_ids(1, MAX_BROKERS, "Number of brokers, whose ids start at 1, or a list of their ids.")
}

fn controller_schema() -> AnyOfBuilder {
    let about = "Number of dedicated controllers, whose ids start at 3000, or a list of the voters' ids. \
        With 0, every broker is also a controller. The default is 1 with the fast preset, and otherwise 0.";
    count_or_ids(0, 5, about)
}

fn count_or_ids(least: usize, most: usize, about: &str) -> AnyOfBuilder {
    let between = |least: usize, most: usize| {
        ObjectBuilder::new().schema_type(Type::Integer).minimum(Some(least)).maximum(Some(most))
    };
    let ids = ArrayBuilder::new().items(between(0, NodeId::MAX as usize));
    let ids = ids.min_items(Some(1)).max_items(Some(MAX_BROKERS));
    AnyOfBuilder::new().item(between(least, most)).item(ids).description(Some(about))
}

/// YAML reads `3.9` as a number.
mod version_text {
    use serde::{Deserialize, Deserializer, Serialize, Serializer, de};

    use utoipa::openapi::schema::{ObjectBuilder, SchemaType, Type};

    use super::{KafkaVersion, Text};

    pub(super) fn schema() -> ObjectBuilder {
        let about =
            "The release of Apache Kafka whose API versions and features clients see, such as 3.9.";
        let types = SchemaType::from_iter([Type::String, Type::Number]);
        ObjectBuilder::new().schema_type(types).description(Some(about))
    }

    pub(super) fn serialize<S: Serializer>(
        version: &Option<KafkaVersion>,
        serializer: S,
    ) -> Result<S::Ok, S::Error> {
        version.map(|version| version.to_string()).serialize(serializer)
    }

    pub(super) fn deserialize<'de, D: Deserializer<'de>>(
        deserializer: D,
    ) -> Result<Option<KafkaVersion>, D::Error> {
        let text = Option::<Text>::deserialize(deserializer)?;
        text.map(|Text(text)| text.parse().map_err(de::Error::custom)).transpose()
    }
}

fn is_highwater(rules: &Rules) -> bool {
    *rules == Rules::HIGHWATER
}

impl Default for ClusterSetup {
    fn default() -> Self {
        Self {
            brokers: 3,
            broker_list: Vec::new(),
            controller_list: Vec::new(),
            controllers: None,
            initial_voters: None,
            preset: None,
            config: BTreeMap::new(),
            log_dirs: 1,
            racks: false,
            rack_names: Vec::new(),
            rules: Rules::HIGHWATER,
            elr: true,
            kafka_version: None,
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

    /// Checks that the numbers of nodes and their racks fit together.
    ///
    /// # Errors
    /// Returns the conflict.
    pub fn check(&self) -> Result<(), String> {
        let topology = self.topology();
        for ids in [topology.broker_ids(), topology.controller_ids()] {
            if let Some(pair) = ids.windows(2).find(|pair| pair[0] == pair[1]) {
                return Err(format!("node {} is listed twice", pair[0]));
            }
        }
        match self.initial_voters {
            Some(_) if self.lists_ids() => {
                Err("listed ids form a static quorum; remove initial_voters".into())
            }
            Some(_) if self.dedicated_controllers() > 0 => {
                Err("dedicated controllers form a static quorum; remove initial_voters".into())
            }
            Some(voters) if !(1..=self.brokers).contains(&voters) => Err(format!(
                "initial_voters is {voters}; it must be between 1 and the number of brokers, {}",
                self.brokers
            )),
            _ if topology.node_ids().is_empty() => Err("the cluster has no nodes".into()),
            // A node would pass such a name to a config provider.
            _ if self.rack_names.iter().any(|name| name.contains("${")) => {
                Err("a rack name has `${`; write the name itself".into())
            }
            _ => racks::check_racks(&self.rack_names, &topology.node_ids()),
        }
    }

    /// The rack of a node.
    pub fn rack_of(&self, node: NodeId) -> Option<String> {
        let topology = self.topology();
        let numbered = self.racks && topology.broker_ids().contains(&node);
        let named = racks::rack_in(&self.rack_names, &topology, node).map(str::to_owned);
        named.or_else(|| numbered.then(|| testkit_client::rack_of(node)))
    }

    /// The nodes and their roles.
    pub fn topology(&self) -> Topology {
        let preset = self.preset.filter(|_| self.initial_voters.is_none());
        let dedicated = self.controllers.unwrap_or(preset.map_or(0, Preset::dedicated_controllers));
        let counted = match (dedicated, self.initial_voters) {
            (0, None) => Topology::combined(self.brokers, self.brokers),
            (0, Some(voters)) => Topology::dynamic(self.brokers, voters),
            (controllers, _) => Topology::dedicated(self.brokers, controllers),
        };
        if !self.lists_ids() {
            return counted;
        }
        let brokers = if self.broker_list.is_empty() {
            counted.broker_ids()
        } else {
            self.broker_list.clone()
        };
        let controllers = match (self.controller_list.is_empty(), dedicated) {
            (false, _) => self.controller_list.clone(),
            (true, 0) => brokers.clone(),
            (true, count) => {
                let unused = (FIRST_CONTROLLER_ID..).filter(|id| !brokers.contains(id));
                unused.take(count as usize).collect()
            }
        };
        Topology::listed(brokers, controllers)
    }

    /// Whether the brokers or the controllers are listed, and not counted.
    pub fn lists_ids(&self) -> bool {
        !(self.broker_list.is_empty() && self.controller_list.is_empty())
    }

    /// Number of dedicated controllers.
    pub fn dedicated_controllers(&self) -> i32 {
        self.topology().dedicated_ids().len() as i32
    }

    /// The ids of the brokers. Listed ids can have gaps, which [`Topology::broker_ids`] omits.
    pub fn broker_ids(&self) -> Range<NodeId> {
        self.topology().brokers
    }

    /// The ids of the controllers, whether dedicated or not. See also [`Topology::controller_ids`].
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
