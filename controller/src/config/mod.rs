//! Broker, topic, group and client metrics configs. Keys, types, defaults and ranges match Kafka
//! 4.4 and are listed in `configs/*.tsv`.
//!
//! [`ConfigCatalogue`] defines the keys, [`ConfigDef::validate`] checks a value, and
//! [`ConfigLayers`] resolves the effective value and its source. [`Support`] classifies what
//! setting a key does.

mod broker_rules;
mod catalogue;
mod error;
mod group_rules;
mod layers;
pub(crate) mod remote_storage;
mod resource;
pub(crate) mod secrets;
mod signed_tokens;
mod support;
mod topic_rules;
mod valid;
mod value;

#[cfg(test)]
mod support_tests;
#[cfg(test)]
mod tests;

pub use broker_rules::{
    QUOTAS, STORE_KEYS, THREAD_COUNTS, check_thread_count, validate_broker_changes,
};
pub use catalogue::{ConfigCatalogue, ConfigDef, ConfigDefault, ConfigScope, Fallback, Importance};
pub use error::ConfigError;
pub use group_rules::{
    offset_reset_duration, validate_client_metrics_configs, validate_group_configs,
};
pub use layers::{ConfigLayers, ConfigSynonym, EffectiveConfig};
pub use resource::{ConfigResource, ConfigResourceType, ConfigSource};
pub(crate) use secrets::redact;
pub use secrets::{HIDDEN, Redacted, is_printable_key, is_sensitive};
pub use signed_tokens::reject_signed_tokens;
pub use support::{Support, check_enforceable};
pub use topic_rules::validate_topic_configs;
pub use valid::ValidValues;
pub use value::{ConfigType, ConfigValue, split_list};
