//! The built-in scenarios: files in `scenarios/library`, and the scripts in these modules.

mod compaction;
mod fetch;
mod high_watermark;
mod isr;
mod leader_epochs;
mod producers;
mod quorum;
mod topics;
mod truncation;

use crate::catalog::{Entry, script};
use crate::embedded::yaml;

/// The subjects, in the order that they are listed.
pub(crate) const SUBJECTS: [&str; 11] = [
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
    script("truncation/epoch-mismatch", truncation::epoch_mismatch::SCENARIO),
    yaml!("truncation/stale-fetch-response", "T10"),
    yaml!("truncation/behind-log-start", "T11"),
    yaml!("truncation/power-loss", "T12"),
    yaml!("high-watermark/propagation", "H01"),
    yaml!("high-watermark/monotonic-offsets", "H02"),
    yaml!("high-watermark/below-min-isr", "H06"),
    script("high-watermark/acks-all-errors", high_watermark::acks_all_errors::SCENARIO),
    yaml!("high-watermark/stale-checkpoint", "H12"),
    yaml!("isr/pending-expansion", "H03"),
    yaml!("isr/shrink-completes-produce", "H04"),
    yaml!("isr/join-at-epoch-start", "H05"),
    yaml!("isr/idle-follower", "H09"),
    yaml!("isr/ineligible-replica", "H10"),
    script("isr/stale-broker-epoch", isr::stale_broker_epoch::SCENARIO),
    script("isr/alter-partition-errors", isr::alter_partition_errors::SCENARIO),
    yaml!("isr/network-partition", "cut"),
    script("leader-epochs/fencing", leader_epochs::fencing::SCENARIO),
    yaml!("leader-epochs/end-offsets", "E02"),
    yaml!("leader-epochs/consumer-detects-truncation", "E03"),
    script("leader-epochs/leader-hints", leader_epochs::leader_hints::SCENARIO),
    script("fetch/session-lifecycle", fetch::session_lifecycle::SCENARIO),
    script("fetch/session-errors", fetch::session_errors::SCENARIO),
    script("fetch/early-completion", fetch::early_completion::SCENARIO),
    script("fetch/leader-dies-under-parked-fetch", fetch::leader_dies::SCENARIO),
    script("fetch/truncation-during-sendfile", fetch::truncated_during_sendfile::SCENARIO),
    script("fetch/list-offsets", fetch::list_offsets::SCENARIO),
    yaml!("fetch/rack-aware", "K01"),
    yaml!("fetch/lagging-follower", "K02"),
    script("fetch/pipelining", fetch::pipelining::SCENARIO),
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
    yaml!("topics/reassignment", "C07"),
    script("topics/recreation", topics::recreation::SCENARIO),
    yaml!("topics/delete-records", "I02"),
    yaml!("topics/delete-records-failover", "I02-failover"),
    script("producers/sequence-validation", producers::sequence_validation::SCENARIO),
    script("producers/state-after-failover", producers::state_after_failover::SCENARIO),
    script("producers/read-committed", producers::read_committed::SCENARIO),
    script("producers/follower-state", producers::follower_state::SCENARIO),
    script("compaction/missed-tombstone", compaction::TOMBSTONE),
    script("compaction/missed-abort", compaction::ABORT),
    script("compaction/missed-commit", compaction::COMMIT),
    script("compaction/later-abort", compaction::LATER_ABORT),
    script("quorum/durable-vote", quorum::durable_vote::SCENARIO),
    script("quorum/leadership-transfer", quorum::leadership_transfer::SCENARIO),
    script("quorum/lost-majority", quorum::lost_majority::SCENARIO),
    script("quorum/pre-vote", quorum::pre_vote::SCENARIO),
    script("quorum/uncommitted-metadata", quorum::uncommitted_metadata::SCENARIO),
    script("quorum/voter-changes", quorum::voter_changes::SCENARIO),
    script("quorum/pending-isr-change", quorum::pending_isr_change::SCENARIO),
];
