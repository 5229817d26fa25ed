//! Timeouts that are short, but do not expire merely because the machine is busy.
//!
//! A test of real nodes takes a [`permit`](super::permit), and its timeouts from here. The fast
//! preset's own, such as its session of 600 ms, leave no room for one slow disk write.

use std::time::Duration;

use testkit::model::Preset;
use testkit::real::ClusterBuilder;

/// The `broker.session.timeout.ms` of both sets of timeouts.
pub const SESSION_TIMEOUT: Duration = Duration::from_secs(3);

/// The `replica.lag.time.max.ms` of a test that waits for an ISR to shrink.
pub const LAG_MS: u64 = 4000;

/// Replaces a dead broker or controller within seconds.
const FAILOVER: [(&str, u64); 4] = [
    ("broker.session.timeout.ms", SESSION_TIMEOUT.as_millis() as u64),
    ("broker.heartbeat.interval.ms", 300),
    ("controller.quorum.election.timeout.ms", 500),
    ("controller.quorum.fetch.timeout.ms", 1000),
];

/// What a test sets in addition to the fast preset.
pub fn fast_overrides() -> impl Iterator<Item = (&'static str, u64)> {
    FAILOVER.into_iter().chain([
        ("replica.lag.time.max.ms", LAG_MS),
        ("group.consumer.session.timeout.ms", 10_000),
        ("group.share.session.timeout.ms", 10_000),
    ])
}

/// The failover timeouts and the lag as `--set` options, for a cluster with or without the preset.
pub fn timeout_options() -> Vec<&'static str> {
    set_options(FAILOVER.into_iter().chain([("replica.lag.time.max.ms", LAG_MS)]))
}

/// [`Presets::fast`] as options of `highwater up`.
pub fn fast_options() -> Vec<&'static str> {
    [set_options(fast_overrides()), vec!["--preset=fast"]].concat()
}

fn set_options(settings: impl Iterator<Item = (&'static str, u64)>) -> Vec<&'static str> {
    settings.map(|(key, value)| &*format!("--set={key}={value}").leak()).collect()
}

/// [`Presets::fast`] as the `cluster` of a scenario file, on one line.
pub fn fast_yaml(brokers: i32) -> String {
    let config: Vec<_> = fast_overrides().map(|(key, value)| format!("{key}: {value}")).collect();
    format!("{{brokers: {brokers}, preset: fast, config: {{{}}}}}", config.join(", "))
}

pub trait Presets {
    /// The fast preset, with longer sessions and lag.
    fn fast(self) -> Self;
    /// Replaces a dead broker or controller within seconds.
    fn fast_failover(self) -> Self;
    /// Rebalances consumer groups and expires their members within seconds.
    fn fast_groups(self) -> Self;
}

impl Presets for ClusterBuilder {
    fn fast(self) -> Self {
        fast_overrides()
            .fold(self.preset(Preset::Fast), |builder, (key, value)| builder.set(key, value))
    }

    fn fast_failover(self) -> Self {
        let builder = self.set("replica.fetch.backoff.ms", 100);
        FAILOVER.into_iter().fold(builder, |builder, (key, value)| builder.set(key, value))
    }

    fn fast_groups(self) -> Self {
        self.set("default.replication.factor", 3)
            .set("offsets.topic.num.partitions", 6)
            .set("group.initial.rebalance.delay.ms", 200)
            .set("group.min.session.timeout.ms", 1000)
            .set("group.consumer.min.session.timeout.ms", 1000)
            .set("group.consumer.session.timeout.ms", 10_000)
            .set("group.consumer.min.heartbeat.interval.ms", 100)
            .set("group.consumer.heartbeat.interval.ms", 500)
    }
}
