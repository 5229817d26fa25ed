//! The dynamic configs that random runs change, and their values.

pub(super) const MIN_ISR: &str = "min.insync.replicas";

/// Where a config is set.
#[derive(Clone, Copy)]
pub(super) enum Scope {
    /// On a topic, or as the default of one broker or all, if it has one.
    AnyTopic,
    /// Only on the scratch topic, because it deletes or rejects records.
    ScratchTopic,
    /// On one broker or all.
    Broker,
}

pub(super) type Setting = (&'static str, Scope, &'static [&'static str]);

pub(super) const MINIMUM: Setting = (MIN_ISR, Scope::AnyTopic, &["1", "2", "2", "3", "3", "4"]);
pub(super) const UNCLEAN: Setting =
    ("unclean.leader.election.enable", Scope::AnyTopic, &["true", "false"]);
const RATES: &[&str] = &["10000", "100000"];

pub(super) const OTHERS: &[Setting] = &[
    ("flush.messages", Scope::AnyTopic, &["1", "5"]),
    ("flush.ms", Scope::AnyTopic, &["0", "500"]),
    ("segment.ms", Scope::AnyTopic, &["300", "1000"]),
    ("index.interval.bytes", Scope::AnyTopic, &["0", "300"]),
    ("file.delete.delay.ms", Scope::AnyTopic, &["0", "500"]),
    ("leader.replication.throttled.replicas", Scope::AnyTopic, &["*"]),
    ("follower.replication.throttled.replicas", Scope::AnyTopic, &["*"]),
    ("cleanup.policy", Scope::ScratchTopic, &["compact", "delete", "compact,delete"]),
    ("retention.ms", Scope::ScratchTopic, &["1", "1000"]),
    ("retention.bytes", Scope::ScratchTopic, &["0", "200"]),
    ("max.message.bytes", Scope::ScratchTopic, &["0"]),
    ("num.replica.fetchers", Scope::Broker, &["1", "2"]),
    ("leader.replication.throttled.rate", Scope::Broker, RATES),
    ("follower.replication.throttled.rate", Scope::Broker, RATES),
    ("replica.alter.log.dirs.io.max.bytes.per.second", Scope::Broker, &["100", "2000"]),
];
