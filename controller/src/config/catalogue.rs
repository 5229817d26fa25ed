//! Definitions of all config keys: type, default, valid values and update scope.

use std::collections::{BTreeMap, HashMap};
use std::sync::OnceLock;

use foldhash::fast::FixedState;

use super::{ConfigError, ConfigType, ConfigValue, Support, ValidValues, secrets};
use crate::collections::insert_all;

/// The value of an unset key.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ConfigDefault {
    /// It must be set.
    Required,
    /// No default; other keys or the code determine the behaviour.
    Null,
    /// The default, as text.
    Value(&'static str),
}

/// Kafka's importance rating of a key.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Importance {
    /// Essential for most deployments.
    High,
    /// For tuning.
    Medium,
    /// Rarely changed.
    Low,
}

/// The level at which a key can be updated dynamically.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ConfigScope {
    /// Read-only: changing it requires a restart.
    Static,
    /// Cluster-wide or per broker.
    Cluster,
    /// For one broker only.
    Broker,
    /// For a topic.
    Topic,
    /// For a group.
    Group,
    /// For a client metrics subscription.
    Subscription,
}

/// A broker key that provides the default for a topic or group key.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Fallback {
    /// The broker key.
    pub key: &'static str,
    /// Multiplier that converts to the topic key's unit; 1 leaves the text unchanged.
    pub factor: i64,
}

/// The definition of one key.
#[derive(Clone, Debug, PartialEq)]
pub struct ConfigDef {
    /// Its name.
    pub name: &'static str,
    /// Its type.
    pub kind: ConfigType,
    /// The default value.
    pub default: ConfigDefault,
    /// Constraints on the value.
    pub valid: ValidValues,
    /// Kafka's importance rating.
    pub importance: Importance,
    /// Whether it is hidden unless it is set.
    pub internal: bool,
    /// Whether its value is never shown.
    pub sensitive: bool,
    /// The dynamic update scope.
    pub scope: ConfigScope,
    /// Broker keys that a topic or group key falls back to, in order.
    pub fallbacks: Vec<Fallback>,
    /// Whether Highwater implements it. [`ConfigCatalogue::support`] has the details.
    pub honoured: bool,
}

impl ConfigDef {
    /// Parses and validates a value. A secret given to a key that is not sensitive is rejected
    /// without being quoted, because the values of such keys are logged and described.
    pub fn validate(&self, text: &str) -> Result<ConfigValue, ConfigError> {
        let checked = self.kind.parse(self.name, text).and_then(|value| {
            self.valid.check(self.name, text, &value)?;
            Ok(value)
        });
        if !self.sensitive && (self.honoured || checked.is_err()) {
            secrets::reject_misplaced(self.name, text)?;
        }
        checked
    }

    /// The default as a value; `None` for keys that have none.
    pub fn default_value(&self) -> Option<ConfigValue> {
        match self.default {
            // Skip validation: some of Kafka's defaults are outside the range users may set.
            ConfigDefault::Value(text) => self.kind.parse(self.name, text).ok(),
            ConfigDefault::Required | ConfigDefault::Null => None,
        }
    }

    /// The default as text.
    pub fn default_text(&self) -> Option<&'static str> {
        match self.default {
            ConfigDefault::Value(text) => Some(text),
            ConfigDefault::Required | ConfigDefault::Null => None,
        }
    }

    /// Whether it can change while the broker runs.
    pub fn is_dynamic(&self) -> bool {
        self.scope != ConfigScope::Static
    }
}

/// The keys of one kind of resource.
#[derive(Debug)]
pub struct ConfigCatalogue {
    /// Sorted by name.
    defs: Vec<(ConfigDef, Support)>,
    positions: HashMap<&'static str, usize, FixedState>,
}

impl ConfigCatalogue {
    /// The keys of `server.properties`.
    pub fn broker() -> &'static ConfigCatalogue {
        static CATALOGUE: OnceLock<ConfigCatalogue> = OnceLock::new();
        CATALOGUE.get_or_init(|| Self::read(include_str!("../../configs/broker.tsv")))
    }

    /// The keys of a topic.
    pub fn topic() -> &'static ConfigCatalogue {
        static CATALOGUE: OnceLock<ConfigCatalogue> = OnceLock::new();
        CATALOGUE.get_or_init(|| Self::read(include_str!("../../configs/topic.tsv")))
    }

    /// The keys of a group.
    pub fn group() -> &'static ConfigCatalogue {
        static CATALOGUE: OnceLock<ConfigCatalogue> = OnceLock::new();
        CATALOGUE.get_or_init(|| Self::read(include_str!("../../configs/group.tsv")))
    }

    /// The keys of a client metrics subscription (KIP-714).
    pub fn client_metrics() -> &'static ConfigCatalogue {
        static CATALOGUE: OnceLock<ConfigCatalogue> = OnceLock::new();
        CATALOGUE.get_or_init(|| Self::read(include_str!("../../configs/client_metrics.tsv")))
    }

    /// The definition of one key.
    pub fn get(&self, name: &str) -> Option<&ConfigDef> {
        self.positions.get(name).map(|at| &self.defs[*at].0)
    }

    /// What setting one key does.
    pub fn support(&self, name: &str) -> Option<Support> {
        self.positions.get(name).map(|at| self.defs[*at].1)
    }

    /// Every key, by name.
    pub fn iter(&self) -> impl Iterator<Item = &ConfigDef> {
        self.defs.iter().map(|(def, _)| def)
    }

    /// Panics on a malformed line. The tables are compiled in and covered by a test.
    fn read(table: &'static str) -> ConfigCatalogue {
        let lines = table.lines().filter(|line| !line.is_empty() && !line.starts_with('#'));
        let defs = lines.map(|line| {
            let row = read_line(line).unwrap_or_else(|| panic!("malformed config line: {line}"));
            (row.0.name, row)
        });
        let defs: BTreeMap<_, _> = insert_all(defs);
        let positions = defs.keys().copied().zip(0..).collect();
        ConfigCatalogue { defs: defs.into_values().collect(), positions }
    }
}

pub(super) fn read_line(line: &'static str) -> Option<(ConfigDef, Support)> {
    let columns: Vec<&'static str> = line.split('\t').collect();
    let &[name, kind, default, valid, importance, flags, scope, fallbacks, support] =
        columns.as_slice()
    else {
        return None;
    };
    let default = match default {
        "required" => ConfigDefault::Required,
        "null" => ConfigDefault::Null,
        text => ConfigDefault::Value(text.strip_prefix('=')?),
    };
    let scope = match scope {
        "static" => ConfigScope::Static,
        "cluster" => ConfigScope::Cluster,
        "broker" => ConfigScope::Broker,
        "topic" => ConfigScope::Topic,
        "group" => ConfigScope::Group,
        "subscription" => ConfigScope::Subscription,
        _ => return None,
    };
    let importance = match importance {
        "high" => Importance::High,
        "medium" => Importance::Medium,
        "low" => Importance::Low,
        _ => return None,
    };
    let has_flag = |flag: &str| flags.split(',').any(|given| given == flag);
    let support = Support::from_name(support)?;
    let def = ConfigDef {
        name,
        kind: ConfigType::from_name(kind)?,
        default,
        valid: ValidValues::from_text(valid)?,
        importance,
        internal: has_flag("internal"),
        sensitive: has_flag("sensitive"),
        scope,
        fallbacks: read_fallbacks(fallbacks)?,
        honoured: support.is_implemented(),
    };
    Some((def, support))
}

fn read_fallbacks(text: &'static str) -> Option<Vec<Fallback>> {
    let keys = text.split(',').filter(|key| !key.is_empty());
    keys.map(|key| match key.split_once('*') {
        Some((key, factor)) => Some(Fallback { key, factor: factor.parse().ok()? }),
        None => Some(Fallback { key, factor: 1 }),
    })
    .collect()
}
