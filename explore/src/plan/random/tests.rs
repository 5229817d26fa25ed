//! Random plans for the journals of typical programs.

use std::collections::BTreeSet;

use protocol::ErrorCode;
use scenarios::file::ScenarioFile;
use serde_json::{Value, json};
use testkit::model::BackendKind;
use testkit::model::journal::Entry;

use super::*;
use crate::Category;
use crate::plan::errors::{Applied, Needs, errors_of};
use crate::plan::tests::{copier, journal, produce, share_copier, transactional_copier};

const RECORDS: usize = 40;

fn input(can_flow: bool) -> Input {
    let records =
        (0..RECORDS).map(|index| json!({"key": format!("k{index}"), "value": format!("v{index}")}));
    let step = json!([{"produce": {"topic": "orders", "records": Vec::from_iter(records)}}]);
    let mut input = Input::with_steps(&step.to_string()).unwrap();
    input.flowing_topics.extend(can_flow.then(|| "orders".to_owned()));
    input
}

fn plans_for(input: &Input, mut run: Vec<Entry>, seed: (u64, Option<Shard>)) -> RandomPlans {
    run.extend(journal(
        &["ApiVersions", "Metadata", "FindCoordinator"].map(|api| json!({"api": api})),
    ));
    RandomPlans::new([input.clone()].into(), &[Behavior::of(&[&run])], false, seed)
}

/// The plans of a program that copies records at least once.
pub(crate) fn random_plans(seed: u64, shard: Option<Shard>) -> RandomPlans {
    plans_for(&input(true), copier("billing"), (seed, shard))
}

fn faults(plans: RandomPlans) -> Vec<Fault> {
    plans.take(400).flat_map(|plan| plan.faults).collect()
}

#[test]
fn every_plan_is_a_valid_scenario_on_highwater_and_on_kafka() {
    for (input, run) in [
        (input(true), copier("a \"group\": @")),
        (input(true), transactional_copier("copier-1")),
        (input(false), share_copier()),
        (Input::on_demand(), journal(&[produce(1)])),
    ] {
        for plan in plans_for(&input, run, (1, None)).take(25) {
            let text = input.scenario("t", &plan, &json!({"restart": true})).draft.to_yaml();
            for backend in [BackendKind::Real, BackendKind::Kafka] {
                let parsed = ScenarioFile::parse_for("plan.yaml", text.as_bytes(), backend, true);
                parsed.unwrap_or_else(|error| panic!("{error}\n{text}"));
            }
        }
    }
}

#[test]
fn only_declared_racks_fail_as_a_whole() {
    let rack_faults = |input: &Input| {
        let texts = faults(plans_for(input, copier("billing"), (1, None))).into_iter();
        Vec::from_iter(texts.map(|fault| fault.to_string()).filter(|text| text.contains(" rack ")))
    };
    assert_eq!(rack_faults(&input(true)), [""; 0]);
    let mut input = input(true);
    input.set_racks(&["a", "b"]);
    let texts = rack_faults(&input);
    for fault in ["kill rack a", "stop rack b", "isolate rack a"] {
        assert!(texts.iter().any(|text| text.contains(fault)), "{fault}");
    }
    for plan in plans_for(&input, copier("billing"), (1, None)).take(25) {
        let text = input.scenario("t", &plan, &json!({"restart": true})).draft.to_yaml();
        let parsed = ScenarioFile::parse_for("plan.yaml", text.as_bytes(), BackendKind::Real, true);
        assert_eq!(parsed.expect("valid").cluster.rack_names, ["a", "b"]);
    }
}

#[test]
fn the_runs_together_have_every_pattern_and_api_and_each_only_some() {
    let plans = || plans_for(&input(true), transactional_copier("copier-1"), (1, None));
    let patterns = |faults: &[Fault]| BTreeSet::from_iter(faults.iter().flat_map(|it| it.pattern));
    let all = faults(plans());
    assert_eq!(patterns(&all), Pattern::all().collect());
    let counts = Vec::from_iter(plans().take(400).map(|plan| patterns(&plan.faults).len()));
    assert!(counts.iter().all(|count| *count < Pattern::all().count()));
    assert!(counts.iter().sum::<usize>() / counts.len() <= Pattern::all().count() / 2);
    for api in ["ApiVersions", "LeaveGroup", "Heartbeat", "OffsetForLeaderEpoch", "EndTxn"] {
        let own = all.iter().map(|it| &it.effect.fault).filter(|it| it.api.as_deref() == Some(api));
        let actions = BTreeSet::from_iter(own.map(|fault| fault.action.name()));
        let wanted = ["error", "drop-response", "disconnect", "black-hole", "delay", "throttle"];
        assert!(actions.is_superset(&wanted.into()), "{api}: {actions:?}");
    }
}

#[test]
fn an_error_is_one_that_kafka_can_return_whatever_its_state() {
    let weak = faults(plans_for(&input(false), journal(&[produce(1)]), (1, None)));
    let errors = BTreeSet::from_iter(weak.iter().filter_map(|it| it.effect.fault.error.as_deref()));
    assert!(errors.contains("NOT_LEADER_OR_FOLLOWER") && !errors.contains("NOT_ENOUGH_REPLICAS"));
    for Fault { effect: Effect { fault, .. }, .. } in faults(random_plans(1, None)) {
        let Some(error) = &fault.error else { continue };
        let api = ApiKey::ALL.into_iter().find(|api| fault.api.as_deref() == Some(api.name()));
        let row =
            errors_of(api.unwrap(), Some(11)).find(|row| row.error.kafka_name() == error).unwrap();
        assert!(!matches!(row.needs, Needs::State | Needs::Request), "{fault}");
        assert!(fault.when.is_none() || row.applied == Applied::Maybe, "{fault}");
        assert!(row.needs != Needs::Rebalance || fault.count == Some(1), "{fault}");
    }
}

#[test]
fn errors_about_epochs_and_sessions_need_a_client_that_uses_them() {
    for (field, error) in [
        ("with_leader_epoch", "FENCED_LEADER_EPOCH"),
        ("incremental", "INVALID_FETCH_SESSION_EPOCH"),
    ] {
        for is_used in [false, true] {
            let partitions = json!([{"topic": "orders", "offset": 0, "end_offset": 4}]);
            let run = journal(&[json!({"api": "Fetch", field: is_used, "partitions": partitions})]);
            let has_error = |fault: &Fault| fault.effect.fault.error.as_deref() == Some(error);
            let all = faults(plans_for(&input(true), run, (1, None)));
            assert_eq!(all.iter().any(has_error), is_used, "{error}");
        }
    }
}

#[test]
fn the_faults_of_an_episode_are_about_one_partition_and_one_place_in_the_run() {
    let begins =
        |fault: &Fault| if let Moment::Window(ms, _) = fault.moment { ms } else { u64::MAX };
    let quick = plans_for(&input(false), journal(&vec![produce(-1); 100]), (1, None));
    let (mut retries, mut repeats, mut mixed) = (0, 0, 0);
    for plan in quick.take(400).chain(random_plans(1, None).take(400)) {
        for episode in plan.faults.chunk_by(|a, b| begins(a) == begins(b)) {
            let faults = episode.iter().map(|it| &it.effect.fault);
            let skips = faults.filter(|it| it.skip > 0 && it.api.as_deref() == Some("Produce"));
            let skips = Vec::from_iter(skips.map(|it| it.skip));
            retries += skips.windows(2).filter(|pair| pair[0] == pair[1]).count();
            let moved = episode.iter().filter(|it| it.to_string().contains("move the leader"));
            let topics = Vec::from_iter(moved.map(|it| it.to_string().contains("orders")));
            let is_mixed = topics.contains(&true) && topics.contains(&false);
            mixed += usize::from(is_mixed && begins(&episode[0]) > 0);
            repeats += topics.len().saturating_sub(1);
        }
    }
    // Two episodes can begin in the same millisecond.
    assert!(retries >= 15 && repeats >= 1000 && mixed <= 3, "{retries} {repeats} {mixed}");
}

#[test]
fn each_request_for_recovery_is_sometimes_held_while_the_group_or_the_cluster_changes() {
    let all = faults(random_plans(1, None));
    let held = all.windows(2).filter_map(|pair| {
        let [change, hold] = [&pair[0].effect, &pair[1].effect];
        let is_held = hold.fault.delay_ms >= Some(1000) && hold.fault.api == change.fault.api;
        hold.fault.api.as_deref().filter(|_| is_held && !change.steps.is_empty())
    });
    let wanted =
        ["Metadata", "FindCoordinator", "JoinGroup", "ListOffsets", "OffsetForLeaderEpoch"];
    assert!(BTreeSet::from_iter(held).is_superset(&wanted.into()));
}

#[test]
fn a_second_instance_has_left_before_the_next_one_starts() {
    let mut pairs = 0;
    for plan in random_plans(1, None).take(400) {
        let scaling = plan.faults.iter().filter(|fault| fault.category == Category::Scaling);
        for pair in Vec::from_iter(scaling.map(|fault| &fault.moment)).windows(2) {
            let [Moment::Window(_, Some(end)), Moment::Window(start, _)] = pair else { panic!() };
            assert!(end < start, "{plan}");
            pairs += 1;
        }
    }
    assert!(pairs > 0);
}

#[test]
fn a_quarter_of_the_runs_have_only_faults_that_excuse_no_exit() {
    let is_brief = |Fault { effect: Effect { fault, .. }, category, .. }: &Fault| {
        let is_single = fault.count == Some(1)
            || fault.action == ClientFaultAction::Pause
            || *category == Category::IrregularInput;
        is_single
            && fault.delay_ms < Some(5000)
            && !matches!(category, Category::FatalError | Category::Outage)
    };
    let plans = random_plans(1, None).take(400).filter(|plan| plan.faults.len() >= 10);
    let brief = plans.filter(|plan| plan.faults.iter().all(is_brief)).count();
    assert!((60..=130).contains(&brief), "{brief}");
}

#[test]
fn a_quarter_of_the_runs_have_faults_that_last_wherever_they_can() {
    let is_repeatable = |fault: &&Fault| {
        matches!(fault.effect.fault.action.name(), "disconnect" | "drop-response" | "throttle")
    };
    let counts = random_plans(1, None).take(1000).map(|plan| {
        Vec::from_iter(plan.faults.iter().filter(is_repeatable).map(|it| it.effect.fault.count))
    });
    let counts = Vec::from_iter(counts.filter(|counts| counts.len() >= 3));
    let lasting = counts.iter().filter(|counts| counts.iter().all(Option::is_none)).count();
    assert!(
        (counts.len() / 12..counts.len() / 3).contains(&lasting),
        "{lasting} of {}",
        counts.len()
    );
}

#[test]
fn a_single_broker_has_no_stale_metadata() {
    for (brokers, expected) in [(1, false), (3, true)] {
        let text =
            format!("version: 1\ntitle: t\ncluster: {{brokers: {brokers}}}\nsteps: [sleep: 1]");
        let input =
            Input::of(&ScenarioFile::parse("input.yaml", text.as_bytes()).unwrap()).unwrap();
        let all = faults(plans_for(&input, copier("billing"), (1, None)));
        let is_stale = |it: &Fault| it.effect.fault.action == ClientFaultAction::StaleMetadata;
        assert_eq!(all.iter().any(is_stale), expected);
    }
}

#[test]
fn an_unknown_version_gets_only_the_errors_of_all_versions() {
    let has = |version| {
        errors_of(ApiKey::Fetch, version).any(|row| row.error == ErrorCode::FencedLeaderEpoch)
    };
    assert_eq!([Some(8), Some(9), None].map(has), [false, true, false]);
}

#[test]
fn a_seed_repeats_its_runs_and_another_seed_or_shard_has_others() {
    let draw = |seed, shard: &str| Vec::from_iter(random_plans(seed, shard.parse().ok()).take(20));
    assert_eq!(draw(1, "1/2"), draw(1, "1/2"));
    assert!(draw(1, "1/1") == draw(1, ""), "a single shard is the whole search");
    for other in [draw(2, "1/2"), draw(1, "2/2"), draw(1, "")] {
        assert!(draw(1, "1/2").iter().all(|plan| other.iter().all(|it| it.faults != plan.faults)));
    }
}

#[test]
fn the_input_arrives_once_and_in_order_and_its_end_after_every_fault() {
    let input = input(true);
    for plan in random_plans(1, None).take(60) {
        let scenario = input.scenario("t", &plan, &json!({}));
        let stored = |entry: &Value| json!(scenario.stored[entry.as_u64().unwrap() as usize]);
        let batches = scenario.draft.script.iter().map(|step| match step {
            _ if step["produce"].is_object() => json!([step["produce"]]),
            _ if step["stored-input"].is_u64() => stored(&step["stored-input"]),
            _ if step["stream-input"].is_object() => stored(&step["stream-input"]["entry"]),
            _ => json!([]),
        });
        let batches = batches.flat_map(|batches| batches.as_array().unwrap().clone());
        let records =
            batches.flat_map(|batch| batch["records"].as_array().cloned().unwrap_or_default());
        let values = records.map(|record| record["value"].as_str().unwrap().to_owned());
        let visible = Vec::from_iter(values.filter(|value| !value.starts_with("hidden")));
        assert_eq!(visible, Vec::from_iter((0..RECORDS).map(|index| format!("v{index}"))));
        let script = &scenario.draft.script;
        assert!(script[script.len() - 2]["stream-input"].is_object(), "{script:?}");
        let time_ms: u64 = script.iter().filter_map(|step| step["supervise"].as_u64()).sum();
        assert!((20_000..=32_000).contains(&time_ms), "{time_ms}");
    }
}

#[test]
fn sigterm_is_tested_on_a_program_that_is_not_replaced() {
    let faults = faults(plans_for(&Input::on_demand(), journal(&[produce(1)]), (1, None)));
    let sigterm =
        faults.iter().find(|it| it.pattern == Some(Pattern::Cluster(ClusterPattern::Sigterm)));
    let stopped = json!({"event": "program", "name": "main", "change": "stopped", "node": null});
    for (entry, is_tested) in [(stopped, true), (produce(1), false)] {
        let missed = sigterm.unwrap().untested(&journal(&[entry]), Default::default(), None);
        assert_eq!(missed.is_none(), is_tested);
    }
}

#[test]
fn sigterm_is_not_tested_on_a_service_that_had_exited() {
    let behavior =
        Behavior { service: Some("pay".into()), ..Behavior::of(&[&journal(&[produce(1)])]) };
    let plans = RandomPlans::new([Input::on_demand()].into(), &[behavior], false, (1, None));
    let is_sigterm = |it: &Fault| it.pattern == Some(Pattern::Cluster(ClusterPattern::Sigterm));
    let sigterm = faults(plans).into_iter().find(is_sigterm).unwrap();
    for (service, is_tested) in [("pay", true), ("ship", false)] {
        let change = |change| json!({"event": "program", "name": service, "service": service, "change": change, "node": null});
        let run = journal(&["stopped", "started"].map(change));
        assert_eq!(sigterm.untested(&run, Default::default(), None).is_none(), is_tested);
    }
}
