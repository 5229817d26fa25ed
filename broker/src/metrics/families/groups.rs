//! Group coordinator metrics, under both the old and the new Kafka names.

use crate::core::coordinators::groups::GroupStats;
use crate::metrics::text::{Labels, Page};

/// Classic group states and their metric name suffixes.
const CLASSIC_STATES: [(&str, &str); 5] = [
    ("PreparingRebalance", "preparingrebalance"),
    ("CompletingRebalance", "completingrebalance"),
    ("Stable", "stable"),
    ("Dead", "dead"),
    ("Empty", "empty"),
];
const CONSUMER_STATES: [&str; 5] = ["Empty", "Assigning", "Reconciling", "Stable", "Dead"];
const SHARE_STATES: [&str; 3] = ["Empty", "Stable", "Dead"];

pub(in crate::metrics) fn add(page: &mut Page, stats: &GroupStats, offsets_committed: u64) {
    let of = |kind: &str, state: &str| {
        let groups = stats.groups.iter();
        let found = groups.filter(|((known, named), _)| *known == kind && *named == state);
        found.map(|(_, count)| *count).sum::<u64>()
    };
    let all_of = |kind: &str| {
        let groups = stats.groups.iter().filter(|((known, _), _)| *known == kind);
        groups.map(|(_, count)| *count).sum::<u64>()
    };
    let manager = "kafka_coordinator_group_groupmetadatamanager_numgroups";
    page.gauge(manager, "Classic groups coordinated by this broker.", all_of("classic"));
    for (state, suffix) in CLASSIC_STATES {
        let help = format!("Classic groups in the state {state}.");
        page.gauge(&format!("{manager}{suffix}"), &help, of("classic", state));
    }
    let metrics = "kafka_server_group_coordinator_metrics";
    page.gauges(
        &format!("{metrics}_group_count"),
        "Groups coordinated by this broker, by protocol.",
        ["classic", "consumer", "share"]
            .map(|kind| (Labels::of(&[("protocol", kind)]), all_of(kind))),
    );
    for (kind, states, help) in [
        ("consumer", &CONSUMER_STATES[..], "Consumer (KIP-848) groups, by state."),
        ("share", &SHARE_STATES[..], "Share groups, by state."),
    ] {
        let states = states.iter().map(|state| {
            let label = state.to_ascii_lowercase();
            (Labels::of(&[("state", &label)]), of(kind, state))
        });
        page.gauges(&format!("{metrics}_{kind}_group_count"), help, states);
    }
    page.gauges(
        &format!("{metrics}_num_partitions"),
        "Partitions of __consumer_offsets led by this broker, by state.",
        [("active", stats.active), ("loading", stats.loading)]
            .map(|(state, count)| (Labels::of(&[("state", state)]), count)),
    );
    page.counter(
        &format!("{metrics}_offset_commit_count"),
        "Offsets committed.",
        offsets_committed,
    );
}

pub(in crate::metrics) fn add_share_rebalances(page: &mut Page, rebalances: u64) {
    let name = "kafka_server_group_coordinator_metrics_share_group_rebalance_count";
    page.counter(name, "Rebalances of share groups.", rebalances);
}
