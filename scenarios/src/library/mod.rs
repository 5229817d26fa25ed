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

use crate::Scenario;

/// Returns every built-in scenario, in rule order.
pub fn list() -> &'static [Scenario] {
    &[
        truncation::restart_keeps_log::SCENARIO,
        truncation::below_high_watermark::SCENARIO,
        truncation::unknown_epoch::SCENARIO,
        truncation::several_divergent_epochs::SCENARIO,
        truncation::divergence_detection::SCENARIO,
        truncation::missed_epochs::SCENARIO,
        truncation::diverging_response::SCENARIO,
        truncation::epoch_mismatch::SCENARIO,
        truncation::stale_fetch_response::SCENARIO,
        truncation::behind_log_start::SCENARIO,
        truncation::power_loss::SCENARIO,
        high_watermark::propagation::SCENARIO,
        high_watermark::monotonic_offsets::SCENARIO,
        isr::pending_expansion::SCENARIO,
        isr::shrink_completes_produce::SCENARIO,
        isr::join_at_epoch_start::SCENARIO,
        high_watermark::below_min_isr::SCENARIO,
        high_watermark::acks_all_errors::SCENARIO,
        isr::idle_follower::SCENARIO,
        isr::ineligible_replica::SCENARIO,
        isr::stale_broker_epoch::SCENARIO,
        high_watermark::stale_checkpoint::SCENARIO,
        isr::alter_partition_errors::SCENARIO,
        leader_epochs::fencing::SCENARIO,
        leader_epochs::end_offsets::SCENARIO,
        leader_epochs::consumer_detects_truncation::SCENARIO,
        leader_epochs::leader_hints::SCENARIO,
        fetch::session_lifecycle::SCENARIO,
        fetch::session_errors::SCENARIO,
        fetch::early_completion::SCENARIO,
        fetch::list_offsets::SCENARIO,
        fetch::rack_aware::SCENARIO,
        fetch::lagging_follower::SCENARIO,
        brokers::zombie_leader::SCENARIO,
        brokers::fenced_until_caught_up::SCENARIO,
        brokers::fast_restart::SCENARIO,
        brokers::controlled_shutdown::SCENARIO,
        brokers::last_replica_shutdown::SCENARIO,
        elections::preferred_leader::SCENARIO,
        elections::unclean_disabled::SCENARIO,
        elections::eligible_leader::SCENARIO,
        elections::last_replica_standing::SCENARIO,
        elections::last_known_leader::SCENARIO,
        topics::reassignment::SCENARIO,
        brokers::log_dir_failure::SCENARIO,
        topics::recreation::SCENARIO,
        topics::delete_records::SCENARIO,
        topics::delete_records_failover::SCENARIO,
        producers::sequence_validation::SCENARIO,
        producers::state_after_failover::SCENARIO,
        producers::read_committed::SCENARIO,
        producers::follower_state::SCENARIO,
        quorum::durable_vote::SCENARIO,
        quorum::leadership_transfer::SCENARIO,
        quorum::lost_majority::SCENARIO,
        quorum::pre_vote::SCENARIO,
        quorum::uncommitted_metadata::SCENARIO,
        quorum::voter_changes::SCENARIO,
        quorum::pending_isr_change::SCENARIO,
        fetch::pipelining::SCENARIO,
        isr::network_partition::SCENARIO,
    ]
}
