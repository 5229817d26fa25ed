//! Runs every scenario that a real cluster supports, validates its client history, and compares its
//! outcome with the simulator's.

use std::io::Write;

use anyhow::{Context, Result, ensure};
use scenarios::{ScenarioSpec, TRANSCRIPT_SEED, catalog};
use testkit::harness::Harness;
use testkit::history::{Recorder, check};
use testkit::model::BackendKind;

use crate::support::{cluster, permit};

/// Defines one test per scenario. See [`test_name`] for its name.
macro_rules! scenario_tests {
    ($($name:ident)*) => {
        const TESTED: &[&str] = &[$(stringify!($name)),*];
        $(
            #[test]
            fn $name() -> Result<()> {
                // Captured output appears only when the whole suite has ended.
                run(stringify!($name)).inspect_err(|error| {
                    let _ = writeln!(std::io::stderr(), "{}: {error:#}", stringify!($name));
                })
            }
        )*
    };
}

scenario_tests! {
    truncation_kip_101_restart_t01
    truncation_kip_101_unclean_election_t02
    truncation_kip_279_unknown_epoch_t03
    truncation_kip_279_several_epochs_t04
    truncation_divergence_detection_t05
    truncation_diverging_response_t08
    truncation_epoch_mismatch_t09
    truncation_stale_fetch_response_t10
    truncation_behind_log_start_t11
    truncation_power_loss_t12
    high_watermark_propagation_h01
    high_watermark_monotonic_offsets_h02
    high_watermark_below_min_isr_h06
    high_watermark_acks_all_errors_h07
    high_watermark_stale_checkpoint_h12
    isr_pending_expansion_h03
    isr_shrink_completes_produce_h04
    isr_join_at_epoch_start_h05
    isr_idle_follower_h09
    isr_network_partition_cut
    isr_min_isr_raised_h13_min_isr
    isr_min_isr_lowered_h06_lowered
    leader_epochs_fencing_e01
    leader_epochs_end_offsets_e02
    leader_epochs_consumer_detects_truncation_e03
    leader_epochs_leader_hints_e04
    fetch_session_lifecycle_s01
    fetch_session_errors_s04
    fetch_early_completion_f04
    fetch_leader_dies_under_parked_fetch
    fetch_truncation_during_sendfile
    fetch_list_offsets_f07
    fetch_rack_aware_k01
    fetch_lagging_follower_k02
    fetch_pipelining_p05
    brokers_zombie_leader_c01
    brokers_fast_restart_c02_again
    brokers_controlled_shutdown_c03
    brokers_last_replica_shutdown_c03_alone
    brokers_log_dir_failure_c08
    elections_preferred_leader_c04
    elections_unclean_disabled_c05
    elections_eligible_leader_c06
    elections_last_replica_standing_c06_standing
    elections_last_known_leader_c06_unclean
    elections_min_isr_changed_while_offline_c06_min_isr
    elections_recovery_wait
    topics_reassignment_c07
    topics_reassignment_retargeted_c07_retargeted
    topics_recreation_i01
    topics_delete_records_i02
    topics_delete_records_failover_i02_failover
    producers_sequence_validation_x01
    producers_read_committed_x03
    producers_follower_state_x05
    compaction_missed_tombstone_t13
    compaction_missed_abort_t13_abort
    compaction_missed_commit_t13_commit
    compaction_later_abort_t13_later_abort
    compaction_unclean_leader_t13_unclean
    share_groups_leader_change
    share_groups_expired_lock
    tiered_storage_follower_starts_from_tier
    tiered_storage_diverged_segments
    quorum_leadership_transfer_q02
    quorum_lost_majority_q03
    quorum_pre_vote_q04
}

#[test]
fn every_supported_scenario_has_a_test() {
    let missing: Vec<String> = catalog::list()
        .filter(|scenario| scenario.missing_on(BackendKind::Real).is_none())
        // `kafka_rules` runs these, under both rules.
        .filter(|scenario| !scenario.name.starts_with("differences/"))
        .map(test_name)
        .filter(|name| !TESTED.contains(&name.as_str()))
        .collect();
    assert!(missing.is_empty(), "add {missing:?} to `scenario_tests!`");
}

/// The scenario's name followed by its id, if it has one, so that a test filter can use either.
fn test_name(scenario: &ScenarioSpec) -> String {
    let mut parts = vec![scenario.full_name(), scenario.name];
    parts.dedup();
    parts.join("_").to_lowercase().replace(['-', '/'], "_")
}

fn run(name: &str) -> Result<()> {
    let scenario = catalog::list().find(|scenario| test_name(scenario) == name);
    let scenario = scenario.with_context(|| format!("no scenario matches the test {name}"))?;
    let _permit = permit::shared();
    let mut backend = Harness::real(&scenario.cluster, cluster())?;
    let history = Recorder::new();
    backend.record_history(history.clone());
    let real = scenario.run_on(&mut backend, &mut |line| println!("{line}"))?;
    let simulated = scenarios::run_simulated(scenario.name, TRANSCRIPT_SEED, &mut |_| {})?;
    compare(&simulated.text, &real.text)?;
    let mut policies = scenario.topics.iter().filter_map(|it| it.config.get("cleanup.policy"));
    if policies.any(|policy| policy.0 == "compact") {
        // The history checker would take the records that compaction removed for lost.
        return Ok(());
    }
    let report = check(&history.operations());
    let violations: Vec<String> = report.broken.iter().map(ToString::to_string).collect();
    ensure!(violations.is_empty(), "invalid history: {}", violations.join("; "));
    Ok(())
}

/// The responses that a transcript's clients received, each with its step, and the closing count.
fn outcome(transcript: &str) -> (Vec<(&str, &str)>, &str) {
    // These lines are not responses, and a backend may have its own.
    const OTHER: [&str; 4] = ["ok: ", "now ", "injected fault", "removed fault"];
    let (mut responses, mut step, mut count) = (Vec::new(), None, "");
    for line in transcript.lines() {
        if let Some(text) = line.strip_prefix("-- ") {
            step = Some(text);
        } else if let Some(text) = line.strip_prefix("records: ") {
            count = text;
        } else if let Some((step, text)) = step.zip(line.strip_prefix("   "))
            && !text.contains(" |")
            && !OTHER.iter().any(|start| text.starts_with(start))
        {
            responses.push((step, text));
        }
    }
    (responses, count)
}

/// A response without the number that follows each of `labels`.
fn without(response: &str, labels: &[&str]) -> String {
    let words: Vec<&str> = response.split(' ').collect();
    let is_kept = |at: &usize| *at == 0 || !labels.contains(&words[at - 1]);
    Vec::from_iter((0..words.len()).filter(is_kept).map(|at| words[at])).join(" ")
}

/// For a closing count with a loss, the number of records that remain, and the rest of the line.
fn kept(count: &str) -> Option<(u64, &str)> {
    let (acknowledged, rest) = count.split_once(" acknowledged, ")?;
    let (lost, rest) = rest.split_once(" lost").filter(|(lost, _)| *lost != "0")?;
    Some((acknowledged.parse::<u64>().ok()? - lost.parse::<u64>().ok()?, rest))
}

/// Requires the same response to each request, and the same records at the end.
///
/// A request that only one backend makes can move offsets. From there on, only the numbers of lost
/// and duplicated records must agree. `compact` writes until the cleaner has run, so the offsets after
/// it depend on timing, as does the number of lost records if they include that filler. Internal topics
/// are placed at random, so coordinators differ.
fn compare(simulated: &str, real: &str) -> Result<()> {
    let ((simulated, simulated_count), (real, real_count)) = (outcome(simulated), outcome(real));
    let (mut shared, mut has_filler) = (0, false);
    for ((step, expected), (_, actual)) in
        simulated.iter().zip(&real).take_while(|(one, other)| one.0 == other.0)
    {
        let labels: &[&str] = if step.starts_with("move-coordinator") {
            &["node"]
        } else if has_filler {
            &["after", "offset", "watermark"]
        } else {
            &["after"]
        };
        ensure!(
            without(expected, labels) == without(actual, labels),
            "{step}: simulated {expected:?}, real {actual:?}"
        );
        has_filler |= actual.contains("has removed the record");
        shared += 1;
    }
    println!("{shared} of {} responses were compared with the simulator's", real.len());
    let is_same_path = !has_filler && shared == simulated.len() && shared == real.len();
    let [expected, actual] = [simulated_count, real_count].map(|count| match is_same_path {
        true => count,
        false => count.split_once(" acknowledged, ").map_or(count, |(_, rest)| rest),
    });
    ensure!(!actual.is_empty(), "the transcript has no count of records");
    let keeps_same =
        has_filler && kept(real_count).is_some() && kept(real_count) == kept(simulated_count);
    ensure!(expected == actual || keeps_same, "records: simulated {expected:?}, real {actual:?}");
    Ok(())
}

#[test]
fn the_comparison_detects_other_responses_and_other_losses() -> Result<()> {
    let text = scenarios::run_simulated("T01", TRANSCRIPT_SEED, &mut |_| {})?.text;
    compare(&text, &text)?;
    for (from, to) in
        [("acknowledged at offset 1", "acknowledged at offset 2"), (" 0 lost", " 1 lost")]
    {
        assert!(compare(&text, &text.replace(from, to)).is_err(), "{to}");
    }
    Ok(())
}

#[test]
fn the_comparison_allows_more_lost_filler_but_no_other_loss() -> Result<()> {
    let text = scenarios::run_simulated("T13-unclean", TRANSCRIPT_SEED, &mut |_| {})?.text;
    let with_count = |count| compare(&text, &text.replace("6 acknowledged, 3 lost", count));
    assert!(with_count("6 acknowledged, 4 lost").is_err());
    with_count("7 acknowledged, 4 lost")
}
