//! Plumbing between Highwater's own crates, with no compatibility promise.

use serde_json::json;

use crate::action::{Header, Payload};
pub use crate::engine::stream::InputStream;
use crate::journal::Sender;
pub use crate::journal::history::*;
pub use crate::journal::senders::{
    MAIN_SERVICE, add_change, identify_senders, open_connections, sender,
};
pub use crate::journal::timeline::waits::{LeaderState, Leaders};
use crate::journal::timeline::{Timelines, View};
pub use crate::log_files::discard_unsynced_records;
pub use crate::placement::assign_offline;
pub use crate::racks::{check_racks, rack_in};
pub use crate::setup::{MAX_BROKERS, MIN_ISR_KEY, check_kafka_setup, default_min_isr};
pub use crate::shape::{Observed, Shape};
pub use crate::snapshot::assemble::{assemble_reports, describe_tier_fault};
use crate::{ClientFaultTable, CommittedRead, Driver, Engine, Error};
use broker::core::client_faults::Verdict;
pub use broker::core::internal_topics::{
    GROUP_TOPIC, SHARE_STATE_TOPIC, TRANSACTION_TOPIC, is_internal, partition_of,
};
pub use broker::internal::short_hex;
pub use controller::config::{HIDDEN, is_sensitive};
pub use controller::internal::{
    INITIAL_ELR_KEY, KAFKA_VERSION_KEY, RULES_KEY, kafka_version_of, rules_of, starts_with_elr,
};
pub use protocol::{ErrorCode, messages};
pub use replication::internal::{DIFFERENCES, RulesCause, rules_cause};

/// Counts one match of a client fault, unless the fault spares the request's sender.
pub fn decide(table: &ClientFaultTable, id: u64, sender: &Sender) -> Verdict {
    table.decide_for(id, sender)
}

/// Begins and ends the stalls of consumers that wait for a high watermark.
pub fn set_leaders(timelines: &mut Timelines, at_us: u64, leaders: Leaders<'_>) {
    timelines.set_leaders(at_us, leaders);
}

/// Gives a view the wall-clock time from which its times count.
pub fn set_origin(view: &mut View, unix_us: Option<u64>) {
    view.origin_unix_us = unix_us;
}

/// Like [`Engine::read_committed`], but reads only what one Fetch returns: a few megabytes.
///
/// # Errors
/// The same.
pub fn read_page(
    engine: &Engine,
    driver: &mut dyn Driver,
    (topic, partition): &PartitionId,
    from: i64,
) -> Result<CommittedRead, Error> {
    engine.read_committed_up_to(driver, (topic, *partition), from, None)
}

/// The node settings for a cluster's `rules`, `elr` and `kafka_version`, where they are not the defaults.
pub fn rule_settings(setup: &crate::ClusterSetup) -> impl Iterator<Item = (&'static str, String)> {
    let rules = (setup.rules != crate::Rules::HIGHWATER).then(|| (RULES_KEY, setup.rules.into()));
    let elr = (!setup.elr).then(|| (INITIAL_ELR_KEY, false.to_string()));
    let version = setup.kafka_version.map(|version| (KAFKA_VERSION_KEY, version.to_string()));
    rules.into_iter().chain(elr).chain(version)
}

/// Whether a cluster starts with eligible leader replicas, which its release may lack.
pub fn has_elr(setup: &crate::ClusterSetup) -> bool {
    setup.elr && controller::internal::has_elr_by_default(setup.kafka_version)
}

/// The title of a cluster's rules, with the release that it imitates.
pub fn rules_title(rules: crate::Rules, version: Option<crate::KafkaVersion>) -> String {
    let imitated = version.map(|version| format!(", with the APIs of Kafka {version}"));
    format!("{}{}", rules.title(), imitated.unwrap_or_default())
}

/// The line with which a verdict names its rules.
pub fn ran_under(rules: &str, has_elr: bool) -> String {
    format!("ran under: {rules}{}", if has_elr { "" } else { ", without the ELR" })
}

/// Where a replica's log ends in a node's files, if they have it and can be read.
pub fn log_end_on_disk(
    files: &crate::driver::NodeFiles,
    topic: &str,
    partition: i32,
) -> Option<i64> {
    crate::log_files::ReplicaFiles::find(files, topic, partition).ok()??.log_end().ok()
}

/// A record as a line of `$HIGHWATER_OUTPUT`, which `explore --input` reads.
pub fn record_line(
    partition: i32,
    offset: i64,
    key: Option<&[u8]>,
    value: Option<&[u8]>,
    headers: &[Header],
) -> serde_json::Value {
    let [key, value] = [key, value].map(|bytes| bytes.map(|bytes| Payload(bytes.into())));
    json!({"partition": partition, "offset": offset, "key": key, "value": value, "headers": headers})
}
