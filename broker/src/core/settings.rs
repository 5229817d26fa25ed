//! Resolves topic configs to typed settings. In order of precedence, values come from the topic,
//! dynamic broker configs, static broker configs and defaults.

use std::collections::BTreeMap;
use std::time::Duration;

use controller::config::ConfigLayers;
use controller::internal::rules_of;
use controller::{ClusterImage, ConfigResource};
use protocol::NodeId;
use protocol::records::{Codec, Compression, ProduceRules, ReadLimits, TimestampType};
use replication::bugs::HistoricalBug;
use replication::partition::PartitionSettings;
use replication::quota::ThrottledReplicas;
use storage::LogConfig;
use storage::internal::Retention;

use super::internal_topics::is_internal_in;

/// A broker's static configs, from its properties file and environment.
pub type StaticConfigs = BTreeMap<String, String>;

/// A topic's resolved configuration.
#[derive(Clone, Debug, PartialEq)]
pub struct TopicSettings {
    /// Log settings.
    pub log: LogConfig,
    /// Replication settings.
    pub partition: PartitionSettings,
    /// The partitions subject to this broker's leader throttle (KIP-73).
    pub throttled_leaders: ThrottledReplicas,
    /// The partitions subject to its follower throttle.
    pub throttled_followers: ThrottledReplicas,
    /// Batch validation rules. `now` and `produce_version` are set per request.
    pub produce: ProduceRules,
}

/// A topic's settings for tiered storage.
#[derive(Clone, Copy, Debug)]
pub(crate) struct TierSettings {
    /// `remote.storage.enable`.
    pub(crate) is_enabled: bool,
    /// Whether this broker copies new segments. Ordinary retention then leaves the log alone.
    pub(crate) is_copying: bool,
    /// `remote.log.delete.on.disable`.
    pub(crate) deletes_on_disable: bool,
    /// The limits for both tiers together.
    pub(crate) retention: Retention,
    pub(crate) local_retention: Retention,
}

/// Whether `remote.log.storage.system.enable` is set.
fn is_tiering_enabled(layers: &ConfigLayers<'_>) -> bool {
    let value = layers.broker_value("remote.log.storage.system.enable");
    value.and_then(|value| value.as_bool()) == Some(true)
}

/// Reads a topic's configs.
#[derive(Debug)]
pub struct SettingsReader<'a> {
    layers: ConfigLayers<'a>,
    image: &'a ClusterImage,
    node: NodeId,
    replica_lag_time_max: Duration,
}

impl<'a> SettingsReader<'a> {
    /// Creates a reader over the metadata image and the static configs.
    pub fn new(
        image: &'a ClusterImage,
        node: NodeId,
        static_configs: &'a StaticConfigs,
        replica_lag_time_max: Duration,
    ) -> Self {
        let layers = broker_layers(image, node, static_configs);
        Self { layers, image, node, replica_lag_time_max }
    }

    pub(crate) fn tier(&self, topic: &str) -> TierSettings {
        let configs = self.image.configs(&ConfigResource::topic(topic));
        let value = |key: &str| self.layers.topic_value(key, configs);
        let is_set = |key: &str| value(key).and_then(|value| value.as_bool()) == Some(true);
        let number = |key: &str| value(key).and_then(|value| value.as_i64()).unwrap_or(-1);
        let policies = value("cleanup.policy");
        let policies = policies.as_ref().and_then(|value| value.as_list()).unwrap_or_default();
        let rules = self.layers.static_broker.map(rules_of).unwrap_or_default();
        let expires = policies.iter().any(|it| it == "delete")
            || policies.is_empty() && rules.has(HistoricalBug::EmptyPolicyExpiresTier);
        let total = |key: &str| if expires { number(key) } else { -1 };
        // Records expire only after they have left the local log, so its limit is never the higher.
        let local = |key: &str| match number(&format!("local.{key}")) {
            -2 => number(key),
            limit => {
                [limit, total(key)].into_iter().filter(|limit| *limit >= 0).min().unwrap_or(-1)
            }
        };
        let is_enabled = is_set("remote.storage.enable") && !is_internal_in(self.image, topic);
        TierSettings {
            is_enabled,
            is_copying: is_enabled
                && !is_set("remote.log.copy.disable")
                && !policies.iter().any(|it| it == "compact")
                && is_tiering_enabled(&self.layers),
            deletes_on_disable: is_set("remote.log.delete.on.disable"),
            retention: Retention { ms: total("retention.ms"), bytes: total("retention.bytes") },
            local_retention: Retention {
                ms: local("retention.ms"),
                bytes: local("retention.bytes"),
            },
        }
    }

    /// The settings of `topic`.
    pub fn topic(&self, topic: &str) -> TopicSettings {
        let configs = self.image.configs(&ConfigResource::topic(topic));
        let value = |key: &str| self.layers.topic_value(key, configs);
        let number = |key: &str, default: i64| {
            value(key).and_then(|value| value.as_i64()).unwrap_or(default)
        };
        let policies = value("cleanup.policy");
        let has_policy = |wanted: &str| {
            policies
                .as_ref()
                .and_then(|value| value.as_list())
                .is_some_and(|list| list.iter().any(|policy| policy == wanted))
        };
        let defaults = LogConfig::default();
        let max_message_bytes =
            usize::try_from(number("max.message.bytes", 1_048_588)).unwrap_or(usize::MAX);
        let may_tier = configs.is_some_and(|own| own.contains_key("remote.storage.enable"));
        let is_copying = may_tier && self.tier(topic).is_copying;
        let retention = |key: &str, default| if is_copying { -1 } else { number(key, default) };
        let log = LogConfig {
            segment_bytes: u32::try_from(number("segment.bytes", 1 << 30)).unwrap_or(u32::MAX),
            segment_ms: number("segment.ms", defaults.segment_ms),
            segment_jitter_ms: number("segment.jitter.ms", 0),
            segment_index_bytes: usize::try_from(number("segment.index.bytes", 10 << 20))
                .unwrap_or(defaults.segment_index_bytes),
            index_interval_bytes: u32::try_from(number("index.interval.bytes", 4096))
                .unwrap_or(defaults.index_interval_bytes),
            max_message_bytes,
            retention_ms: retention("retention.ms", defaults.retention_ms),
            retention_bytes: retention("retention.bytes", defaults.retention_bytes),
            delete: has_policy("delete"),
            compact: has_policy("compact"),
            min_cleanable_dirty_ratio: value("min.cleanable.dirty.ratio")
                .and_then(|value| value.as_f64())
                .unwrap_or(defaults.min_cleanable_dirty_ratio),
            min_compaction_lag_ms: number("min.compaction.lag.ms", 0),
            max_compaction_lag_ms: number("max.compaction.lag.ms", i64::MAX),
            delete_retention_ms: number("delete.retention.ms", defaults.delete_retention_ms),
            file_delete_delay: milliseconds(number("file.delete.delay.ms", 60_000)),
            flush_messages: number("flush.messages", i64::MAX),
            flush_ms: number("flush.ms", i64::MAX),
            producer_id_expiration: self
                .layers
                .broker_value("producer.id.expiration.ms")
                .and_then(|value| value.as_i64())
                .map_or(defaults.producer_id_expiration, milliseconds),
        };
        let min_insync_replicas =
            usize::try_from(number("min.insync.replicas", 1)).unwrap_or(1).max(1);
        let is_log_append_time = value("message.timestamp.type")
            .is_some_and(|value| value.as_str() == Some("LogAppendTime"));
        let produce = ProduceRules {
            timestamp_type: if is_log_append_time {
                TimestampType::LogAppendTime
            } else {
                TimestampType::CreateTime
            },
            timestamp_before_max_ms: number("message.timestamp.before.max.ms", i64::MAX),
            timestamp_after_max_ms: number("message.timestamp.after.max.ms", 3_600_000),
            compacted: has_policy("compact"),
            max_message_bytes,
            limits: ReadLimits {
                record_bytes: usize::try_from(number("max.decompressed.message.bytes", i64::MAX))
                    .unwrap_or(usize::MAX),
                ..ReadLimits::default()
            },
            compression: value("compression.type").and_then(|value| value.as_str().and_then(codec)),
            ..ProduceRules::default()
        };
        let throttled = |key: &str| {
            let list = value(key);
            let elements = list.as_ref().and_then(|value| value.as_list()).unwrap_or_default();
            ThrottledReplicas::of(elements, self.node)
        };
        TopicSettings {
            throttled_leaders: throttled("leader.replication.throttled.replicas"),
            throttled_followers: throttled("follower.replication.throttled.replicas"),
            log,
            partition: PartitionSettings {
                min_insync_replicas,
                replica_lag_time_max: self.replica_lag_time_max,
            },
            produce,
        }
    }
}

/// The dynamic and static config layers of `node`.
pub fn broker_layers<'a>(
    image: &'a ClusterImage,
    node: NodeId,
    static_configs: &'a StaticConfigs,
) -> ConfigLayers<'a> {
    ConfigLayers {
        dynamic_broker: image.configs(&ConfigResource::broker(node)),
        dynamic_default: image.configs(&ConfigResource::default_broker()),
        static_broker: Some(static_configs),
    }
}

/// The dynamic value of a broker key on `node`: its own, or else the cluster-wide default.
pub(crate) fn dynamic_value<'a>(
    image: &'a ClusterImage,
    node: NodeId,
    key: &str,
) -> Option<&'a str> {
    let resources = [ConfigResource::broker(node), ConfigResource::default_broker()];
    resources.iter().find_map(|resource| image.configs(resource)?.get(key)).map(|text| text.trim())
}

/// The codec selected by `compression.type`; `None` for `producer`.
fn codec(name: &str) -> Option<Codec> {
    Some(Codec::from(match name {
        "uncompressed" => Compression::None,
        "gzip" => Compression::Gzip,
        "snappy" => Compression::Snappy,
        "lz4" => Compression::Lz4,
        "zstd" => Compression::Zstd,
        _ => return None,
    }))
}

pub(crate) fn milliseconds(value: i64) -> Duration {
    Duration::from_millis(u64::try_from(value).unwrap_or(0))
}
