//! The settings of share groups (KIP-932): the `share.version` feature, the broker's `group.share.*`
//! and `share.coordinator.*` keys, and the `share.*` configs of each group.
//!
//! Kafka does not start if these broker keys contradict each other. A node that has run with such
//! values must still start, so they are clamped with a warning.

use std::time::Duration;

use controller::config::{ConfigLayers, offset_reset_duration};
use controller::{ClusterImage, ConfigResource, ConfigResourceType};
use protocol::records::{Codec, Compression};

use super::settings::StaticConfigs;

#[cfg(test)]
mod tests;

/// The feature that enables share groups.
pub(crate) const SHARE_VERSION: &str = "share.version";

/// Whether the cluster serves share groups.
pub(crate) fn share_groups_enabled(image: &ClusterImage) -> bool {
    image.features().get(SHARE_VERSION).is_some_and(|level| *level >= 1)
}

/// The default of a group config, and the range to which a group's own value is clamped.
/// `min <= default <= max`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Bounded<T> {
    pub(crate) default: T,
    pub(crate) min: T,
    pub(crate) max: T,
}

impl<T: Copy + Ord> Bounded<T> {
    fn resolve(self, own: Option<T>) -> T {
        own.map_or(self.default, |value| value.clamp(self.min, self.max))
    }

    fn map<U>(self, convert: fn(T) -> U) -> Bounded<U> {
        Bounded { default: convert(self.default), min: convert(self.min), max: convert(self.max) }
    }
}

/// A broker's static share group settings.
#[derive(Clone, Debug)]
pub(crate) struct ShareSettings {
    pub(crate) session_timeout: Bounded<Duration>,
    pub(crate) heartbeat_interval: Bounded<Duration>,
    pub(crate) assignment_interval: Bounded<Duration>,
    pub(crate) record_lock_duration: Bounded<Duration>,
    pub(crate) delivery_count_limit: Bounded<i16>,
    /// The records of one share partition that can be in flight.
    pub(crate) max_record_locks: Bounded<usize>,
    /// The members of one group.
    pub(crate) max_group_size: usize,
    /// The share sessions of this broker.
    pub(crate) max_sessions: usize,
    pub(crate) coordinator: ShareCoordinatorSettings,
}

/// The settings of the share coordinator and its state topic.
#[derive(Clone, Debug)]
pub(crate) struct ShareCoordinatorSettings {
    pub(crate) topic_partitions: i32,
    pub(crate) topic_replication_factor: i16,
    pub(crate) topic_min_isr: i16,
    pub(crate) topic_segment_bytes: i32,
    pub(crate) compression: Codec,
    /// The size of each read while a shard loads.
    pub(crate) load_bytes: usize,
    pub(crate) write_timeout: Duration,
    /// The update records of a share partition between two of its snapshots.
    pub(crate) updates_per_snapshot: usize,
    pub(crate) prune_interval: Duration,
    /// The age at which a share partition without updates gets a new snapshot.
    pub(crate) cold_snapshot_interval: Duration,
}

/// The effective configs of one group's share partitions. The group coordinator resolves those of
/// its members, as it does for consumer groups.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct ShareGroupSettings {
    pub(crate) offset_reset: OffsetReset,
    pub(crate) read_committed: bool,
    pub(crate) record_lock_duration: Duration,
    pub(crate) delivery_count_limit: i16,
    pub(crate) max_record_locks: usize,
    pub(crate) renew_enabled: bool,
}

/// Where a share partition without a start offset begins.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum OffsetReset {
    Earliest,
    Latest,
    /// At the first record that is at most this old.
    ByDuration(Duration),
}

impl ShareSettings {
    pub(crate) fn read(static_configs: &StaticConfigs) -> Self {
        Reader { static_configs, warnings: Vec::new() }.settings()
    }

    /// Describes the values that Kafka would reject, and what applies instead.
    pub(crate) fn warnings(static_configs: &StaticConfigs) -> Vec<String> {
        let mut reader = Reader { static_configs, warnings: Vec::new() };
        reader.settings();
        reader.warnings
    }

    /// Resolves the configs of `group`. The controller has validated them, but against its own
    /// bounds at that time.
    pub(crate) fn group(&self, image: &ClusterImage, group: &str) -> ShareGroupSettings {
        let resource = ConfigResource { kind: ConfigResourceType::Group, name: group.into() };
        let configs = image.configs(&resource);
        let text = |key: &str| configs?.get(key).map(|text| text.trim());
        let number = |key: &str| text(key)?.parse::<i64>().ok();
        ShareGroupSettings {
            offset_reset: match text("share.auto.offset.reset") {
                Some("earliest") => OffsetReset::Earliest,
                other => other
                    .and_then(offset_reset_duration)
                    .map_or(OffsetReset::Latest, OffsetReset::ByDuration),
            },
            read_committed: text("share.isolation.level") == Some("read_committed"),
            record_lock_duration: self
                .record_lock_duration
                .resolve(number("share.record.lock.duration.ms").map(millis)),
            delivery_count_limit: self
                .delivery_count_limit
                .resolve(number("share.delivery.count.limit").map(short)),
            max_record_locks: self
                .max_record_locks
                .resolve(number("share.partition.max.record.locks").map(size)),
            renew_enabled: text("share.renew.acknowledge.enable")
                .is_none_or(|text| !text.eq_ignore_ascii_case("false")),
        }
    }
}

struct Reader<'a> {
    static_configs: &'a StaticConfigs,
    warnings: Vec<String>,
}

impl Reader<'_> {
    fn settings(&mut self) -> ShareSettings {
        const SESSION: &str = "group.share.session.timeout.ms";
        const HEARTBEAT: &str = "group.share.heartbeat.interval.ms";
        let session = self.bounded(
            SESSION,
            "group.share.min.session.timeout.ms",
            "group.share.max.session.timeout.ms",
        );
        let heartbeat = self.bounded(
            HEARTBEAT,
            "group.share.min.heartbeat.interval.ms",
            "group.share.max.heartbeat.interval.ms",
        );
        if heartbeat.default >= session.default {
            self.warnings.push(format!(
                "{HEARTBEAT} ({}) should be less than {SESSION} ({}), or members of share groups \
                 time out between heartbeats",
                heartbeat.default, session.default
            ));
        }
        let assignment = self.bounded(
            "group.share.assignment.interval.ms",
            "group.share.min.assignment.interval.ms",
            "group.share.max.assignment.interval.ms",
        );
        let lock_duration = self.bounded(
            "group.share.record.lock.duration.ms",
            "group.share.min.record.lock.duration.ms",
            "group.share.max.record.lock.duration.ms",
        );
        let deliveries = self.bounded(
            "group.share.delivery.count.limit",
            "group.share.min.delivery.count.limit",
            "group.share.max.delivery.count.limit",
        );
        let locks = self.bounded(
            "group.share.partition.max.record.locks",
            "group.share.min.partition.max.record.locks",
            "group.share.max.partition.max.record.locks",
        );
        let (members, sessions) = ("group.share.max.size", "group.share.max.share.sessions");
        let (max_group_size, max_sessions) = (self.number(members), self.number(sessions));
        if max_sessions < max_group_size {
            self.warnings.push(format!(
                "{sessions} ({max_sessions}) should be at least {members} ({max_group_size}), or \
                 some members of a full share group cannot fetch"
            ));
        }
        ShareSettings {
            session_timeout: session.map(millis),
            heartbeat_interval: heartbeat.map(millis),
            assignment_interval: assignment.map(millis),
            record_lock_duration: lock_duration.map(millis),
            delivery_count_limit: deliveries.map(short),
            max_record_locks: locks.map(size),
            max_group_size: size(max_group_size),
            max_sessions: size(max_sessions),
            coordinator: self.coordinator(),
        }
    }

    fn coordinator(&mut self) -> ShareCoordinatorSettings {
        const REPLICAS: &str = "share.coordinator.state.topic.replication.factor";
        let int = |number| i32::try_from(number).unwrap_or(i32::MAX);
        // Files for small clusters lower the factors of the internal topics that their authors knew.
        let is_set = self.static_configs.contains_key(REPLICAS);
        let replicas = match self.number(REPLICAS) {
            own if is_set => own,
            default => default.min(self.number("offsets.topic.replication.factor")),
        };
        ShareCoordinatorSettings {
            topic_partitions: int(self.number("share.coordinator.state.topic.num.partitions")),
            topic_replication_factor: short(replicas),
            topic_min_isr: short(self.number("share.coordinator.state.topic.min.isr")),
            topic_segment_bytes: int(self.number("share.coordinator.state.topic.segment.bytes")),
            compression: self.compression(),
            load_bytes: size(self.number("share.coordinator.load.buffer.size")),
            write_timeout: millis(self.number("share.coordinator.write.timeout.ms")),
            updates_per_snapshot: size(
                self.number("share.coordinator.snapshot.update.records.per.snapshot"),
            ),
            prune_interval: millis(self.number("share.coordinator.state.topic.prune.interval.ms")),
            cold_snapshot_interval: millis(
                self.number("share.coordinator.cold.partition.snapshot.interval.ms"),
            ),
        }
    }

    fn compression(&mut self) -> Codec {
        const KEY: &str = "share.coordinator.state.topic.compression.codec";
        let id = self.number(KEY);
        let known = u8::try_from(id).ok().and_then(|id| Compression::from_id(id).ok());
        if known.is_none() {
            self.warnings.push(format!(
                "{KEY} ({id}) must be 0 (none), 1 (gzip), 2 (snappy), 3 (lz4) or 4 (zstd); using 0"
            ));
        }
        known.unwrap_or(Compression::None).into()
    }

    fn number(&self, key: &str) -> i64 {
        let layers =
            ConfigLayers { static_broker: Some(self.static_configs), ..Default::default() };
        let value = layers.broker_value(key).and_then(|value| value.as_i64());
        value.unwrap_or_else(|| panic!("{key} is not a number in the catalogue"))
    }

    fn bounded(&mut self, key: &str, min_key: &str, max_key: &str) -> Bounded<i64> {
        let (given, min, given_max) =
            (self.number(key), self.number(min_key), self.number(max_key));
        let max = given_max.max(min);
        if max != given_max {
            self.warnings.push(format!(
                "{max_key} ({given_max}) must be at least {min_key} ({min}); using {max}"
            ));
        }
        let default = given.clamp(min, max);
        if default != given {
            self.warnings.push(format!(
                "{key} ({given}) must be between {min_key} ({min}) and {max_key} ({max}); \
                 using {default}"
            ));
        }
        Bounded { default, min, max }
    }
}

fn millis(number: i64) -> Duration {
    Duration::from_millis(u64::try_from(number).unwrap_or(0))
}

fn short(number: i64) -> i16 {
    i16::try_from(number).unwrap_or(i16::MAX)
}

fn size(number: i64) -> usize {
    usize::try_from(number).unwrap_or(0)
}
