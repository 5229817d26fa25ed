//! The built-in scenarios: one directory per subject, one file per scenario.

mod brokers;
mod elections;
mod fetch;
mod high_watermark;
mod isr;
mod leader_epochs;
mod producers;
mod quorum;
mod topics;
mod truncation;

use crate::catalog::{Entry, script};

/// The subjects, in the order that they are listed.
pub(crate) const SUBJECTS: [&str; 10] = [
    "truncation",
    "high-watermark",
    "isr",
    "leader-epochs",
    "fetch",
    "brokers",
    "elections",
    "topics",
    "producers",
    "quorum",
];

/// Every built-in scenario, in the order of [`SUBJECTS`].
pub(crate) const ENTRIES: &[Entry] = &[
    script("truncation/kip-101-restart", truncation::restart_keeps_log::SCENARIO),
    script("truncation/kip-101-unclean-election", truncation::below_high_watermark::SCENARIO),
    script("truncation/kip-279-unknown-epoch", truncation::unknown_epoch::SCENARIO),
    script("truncation/kip-279-several-epochs", truncation::several_divergent_epochs::SCENARIO),
    script("truncation/divergence-detection", truncation::divergence_detection::SCENARIO),
    script("truncation/missed-epochs", truncation::missed_epochs::SCENARIO),
    script("truncation/diverging-response", truncation::diverging_response::SCENARIO),
    script("truncation/epoch-mismatch", truncation::epoch_mismatch::SCENARIO),
    script("truncation/stale-fetch-response", truncation::stale_fetch_response::SCENARIO),
    script("truncation/behind-log-start", truncation::behind_log_start::SCENARIO),
    script("truncation/power-loss", truncation::power_loss::SCENARIO),
    script("high-watermark/propagation", high_watermark::propagation::SCENARIO),
    script("high-watermark/monotonic-offsets", high_watermark::monotonic_offsets::SCENARIO),
    script("high-watermark/below-min-isr", high_watermark::below_min_isr::SCENARIO),
    script("high-watermark/acks-all-errors", high_watermark::acks_all_errors::SCENARIO),
    script("high-watermark/stale-checkpoint", high_watermark::stale_checkpoint::SCENARIO),
    script("isr/pending-expansion", isr::pending_expansion::SCENARIO),
    script("isr/shrink-completes-produce", isr::shrink_completes_produce::SCENARIO),
    script("isr/join-at-epoch-start", isr::join_at_epoch_start::SCENARIO),
    script("isr/idle-follower", isr::idle_follower::SCENARIO),
    script("isr/ineligible-replica", isr::ineligible_replica::SCENARIO),
    script("isr/stale-broker-epoch", isr::stale_broker_epoch::SCENARIO),
    script("isr/alter-partition-errors", isr::alter_partition_errors::SCENARIO),
    script("isr/network-partition", isr::network_partition::SCENARIO),
    script("leader-epochs/fencing", leader_epochs::fencing::SCENARIO),
    script("leader-epochs/end-offsets", leader_epochs::end_offsets::SCENARIO),
    script(
        "leader-epochs/consumer-detects-truncation",
        leader_epochs::consumer_detects_truncation::SCENARIO,
    ),
    script("leader-epochs/leader-hints", leader_epochs::leader_hints::SCENARIO),
    script("fetch/session-lifecycle", fetch::session_lifecycle::SCENARIO),
    script("fetch/session-errors", fetch::session_errors::SCENARIO),
    script("fetch/early-completion", fetch::early_completion::SCENARIO),
    script("fetch/leader-dies-under-parked-fetch", fetch::leader_dies::SCENARIO),
    script("fetch/truncation-during-sendfile", fetch::truncated_during_sendfile::SCENARIO),
    script("fetch/list-offsets", fetch::list_offsets::SCENARIO),
    script("fetch/rack-aware", fetch::rack_aware::SCENARIO),
    script("fetch/lagging-follower", fetch::lagging_follower::SCENARIO),
    script("fetch/pipelining", fetch::pipelining::SCENARIO),
    script("brokers/zombie-leader", brokers::zombie_leader::SCENARIO),
    script("brokers/fenced-until-caught-up", brokers::fenced_until_caught_up::SCENARIO),
    script("brokers/fast-restart", brokers::fast_restart::SCENARIO),
    script("brokers/controlled-shutdown", brokers::controlled_shutdown::SCENARIO),
    script("brokers/last-replica-shutdown", brokers::last_replica_shutdown::SCENARIO),
    script("brokers/log-dir-failure", brokers::log_dir_failure::SCENARIO),
    script("elections/preferred-leader", elections::preferred_leader::SCENARIO),
    script("elections/unclean-disabled", elections::unclean_disabled::SCENARIO),
    script("elections/eligible-leader", elections::eligible_leader::SCENARIO),
    script("elections/last-replica-standing", elections::last_replica_standing::SCENARIO),
    script("elections/last-known-leader", elections::last_known_leader::SCENARIO),
    script("topics/reassignment", topics::reassignment::SCENARIO),
    script("topics/recreation", topics::recreation::SCENARIO),
    script("topics/delete-records", topics::delete_records::SCENARIO),
    script("topics/delete-records-failover", topics::delete_records_failover::SCENARIO),
    script("producers/sequence-validation", producers::sequence_validation::SCENARIO),
    script("producers/state-after-failover", producers::state_after_failover::SCENARIO),
    script("producers/read-committed", producers::read_committed::SCENARIO),
    script("producers/follower-state", producers::follower_state::SCENARIO),
    script("quorum/durable-vote", quorum::durable_vote::SCENARIO),
    script("quorum/leadership-transfer", quorum::leadership_transfer::SCENARIO),
    script("quorum/lost-majority", quorum::lost_majority::SCENARIO),
    script("quorum/pre-vote", quorum::pre_vote::SCENARIO),
    script("quorum/uncommitted-metadata", quorum::uncommitted_metadata::SCENARIO),
    script("quorum/voter-changes", quorum::voter_changes::SCENARIO),
    script("quorum/pending-isr-change", quorum::pending_isr_change::SCENARIO),
];
