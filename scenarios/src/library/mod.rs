//! The built-in scenarios: files in `scenarios/library`, and the scripts in these modules.
//!
//! A scenario is a script only if it crafts requests that no action sends, or if it branches.

mod fetch;
mod high_watermark;
mod isr;
mod quorum;
mod shorthand;

use crate::catalog::{Entry, script};
use crate::embedded::yaml;

/// The subjects, in the order that they are listed.
pub(crate) const SUBJECTS: [&str; 13] = [
    "truncation",
    "high-watermark",
    "isr",
    "leader-epochs",
    "fetch",
    "brokers",
    "elections",
    "topics",
    "producers",
    "compaction",
    "share-groups",
    "tiered-storage",
    "quorum",
];

/// Every built-in scenario, in the order of [`SUBJECTS`].
pub(crate) static ENTRIES: &[Entry] = &[
    yaml!("truncation/kip-101-restart", "T01"),
    yaml!("truncation/kip-101-unclean-election", "T02"),
    yaml!("truncation/kip-279-unknown-epoch", "T03"),
    yaml!("truncation/kip-279-several-epochs", "T04"),
    yaml!("truncation/divergence-detection", "T05"),
    yaml!("truncation/missed-epochs", "T07"),
    yaml!("truncation/diverging-response", "T08"),
    yaml!("truncation/epoch-mismatch", "T09"),
    yaml!("truncation/stale-fetch-response", "T10"),
    yaml!("truncation/behind-log-start", "T11"),
    yaml!("truncation/power-loss", "T12"),
    yaml!("high-watermark/propagation", "H01"),
    yaml!("high-watermark/monotonic-offsets", "H02"),
    yaml!("high-watermark/below-min-isr", "H06"),
    script!("high-watermark/acks-all-errors", "H07", high_watermark::acks_all_errors::scenario),
    yaml!("high-watermark/stale-checkpoint", "H12"),
    yaml!("isr/pending-expansion", "H03"),
    yaml!("isr/shrink-completes-produce", "H04"),
    yaml!("isr/join-at-epoch-start", "H05"),
    yaml!("isr/idle-follower", "H09"),
    yaml!("isr/ineligible-replica", "H10"),
    script!("isr/stale-broker-epoch", "H11", isr::stale_broker_epoch::scenario),
    script!("isr/alter-partition-errors", "H13", isr::alter_partition_errors::scenario),
    yaml!("isr/network-partition", "cut"),
    yaml!("isr/min-isr-raised", "H13-min-isr"),
    yaml!("isr/min-isr-lowered", "H06-lowered"),
    yaml!("leader-epochs/fencing", "E01"),
    yaml!("leader-epochs/end-offsets", "E02"),
    yaml!("leader-epochs/consumer-detects-truncation", "E03"),
    yaml!("leader-epochs/leader-hints", "E04"),
    script!("fetch/session-lifecycle", "S01", fetch::session_lifecycle::scenario),
    yaml!("fetch/session-errors", "S04"),
    yaml!("fetch/early-completion", "F04"),
    yaml!("fetch/leader-dies-under-parked-fetch", "fetch/leader-dies-under-parked-fetch"),
    script!(
        "fetch/truncation-during-sendfile",
        "fetch/truncation-during-sendfile",
        fetch::truncated_during_sendfile::scenario
    ),
    yaml!("fetch/list-offsets", "F07"),
    yaml!("fetch/rack-aware", "K01"),
    yaml!("fetch/lagging-follower", "K02"),
    script!("fetch/pipelining", "P05", fetch::pipelining::scenario),
    yaml!("brokers/zombie-leader", "C01"),
    yaml!("brokers/fenced-until-caught-up", "C02"),
    yaml!("brokers/fast-restart", "C02-again"),
    yaml!("brokers/controlled-shutdown", "C03"),
    yaml!("brokers/last-replica-shutdown", "C03-alone"),
    yaml!("brokers/log-dir-failure", "C08"),
    yaml!("elections/preferred-leader", "C04"),
    yaml!("elections/unclean-disabled", "C05"),
    yaml!("elections/eligible-leader", "C06"),
    yaml!("elections/last-replica-standing", "C06-standing"),
    yaml!("elections/last-known-leader", "C06-unclean"),
    yaml!("elections/min-isr-changed-while-offline", "C06-min-isr"),
    yaml!("topics/reassignment", "C07"),
    yaml!("topics/reassignment-retargeted", "C07-retargeted"),
    yaml!("topics/recreation", "I01"),
    yaml!("topics/delete-records", "I02"),
    yaml!("topics/delete-records-failover", "I02-failover"),
    yaml!("producers/sequence-validation", "X01"),
    yaml!("producers/state-after-failover", "X02"),
    yaml!("producers/read-committed", "X03"),
    yaml!("producers/follower-state", "X05"),
    yaml!("compaction/missed-tombstone", "T13"),
    yaml!("compaction/missed-abort", "T13-abort"),
    yaml!("compaction/missed-commit", "T13-commit"),
    yaml!("compaction/later-abort", "T13-later-abort"),
    yaml!("compaction/unclean-leader", "T13-unclean"),
    yaml!("share-groups/leader-change", "share-groups/leader-change"),
    yaml!("share-groups/expired-lock", "share-groups/expired-lock"),
    yaml!("tiered-storage/follower-starts-from-tier", "tiered-storage/follower-starts-from-tier"),
    yaml!("tiered-storage/diverged-segments", "tiered-storage/diverged-segments"),
    script!("quorum/durable-vote", "Q01", quorum::durable_vote::scenario),
    yaml!("quorum/leadership-transfer", "Q02"),
    yaml!("quorum/lost-majority", "Q03"),
    yaml!("quorum/pre-vote", "Q04"),
    yaml!("quorum/uncommitted-metadata", "Q05"),
    script!("quorum/voter-changes", "Q06", quorum::voter_changes::scenario),
    yaml!("quorum/pending-isr-change", "Q07"),
];
