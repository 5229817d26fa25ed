//! Plans for the journals of typical programs.

use std::collections::BTreeSet;
use std::time::Duration;

use protocol::ApiKey;
use scenarios::file::ScenarioFile;
use serde_json::{Value, json};
use testkit::model::BackendKind;
use testkit::model::journal::Entry;

use super::*;
use crate::behavior::Behavior;
use crate::explain::Recording;
use crate::input::Input;

pub(super) fn journal(requests: &[Value]) -> Vec<Entry> {
    let entry = |request: &Value| {
        let mut entry = json!({
            "index": 0, "at_us": 0, "node": 1, "client_id": "app", "event": "request",
            "version": 11, "applied": "yes", "delivery": "delivered",
        });
        entry.as_object_mut().unwrap().extend(request.as_object().unwrap().clone());
        serde_json::from_value(entry).unwrap()
    };
    requests.iter().map(entry).collect()
}

pub(super) fn produce(acks: i16) -> Value {
    let records = json!([{"key": "k", "value": "a"}]);
    json!({"api": "Produce", "acks": acks, "partitions": [{"topic": "invoices", "partition": 1, "records": records}]})
}

fn consumer(group: &str) -> Vec<Value> {
    let in_group = |api| json!({"api": api, "group": group});
    let partitions = json!([{"topic": "orders", "offset": 0, "end_offset": 4}]);
    let fetch = json!({"api": "Fetch", "with_leader_epoch": true, "partitions": partitions});
    vec![in_group("JoinGroup"), in_group("SyncGroup"), in_group("OffsetFetch"), fetch]
}

pub(super) fn copier(group: &str) -> Vec<Entry> {
    let commit = json!({"api": "OffsetCommit", "group": group});
    journal(&[consumer(group), vec![produce(-1); 5], vec![commit]].concat())
}

pub(super) fn transactional_copier(id: &str) -> Vec<Entry> {
    let request = |api| json!({"api": api, "group": "billing"});
    let mut transaction = vec![
        request("InitProducerId"),
        request("AddPartitionsToTxn"),
        produce(-1),
        request("AddOffsetsToTxn"),
        request("TxnOffsetCommit"),
        request("EndTxn"),
    ];
    for request in &mut transaction {
        (request["transactional_id"], request["producer_id"]) = (id.into(), 7.into());
    }
    transaction[1]["version"] = 3.into();
    let mut consumer = consumer("billing");
    consumer[3]["read_committed"] = true.into();
    journal(&[consumer, transaction].concat())
}

/// It acknowledges once in a ShareFetch, and once in a ShareAcknowledge.
pub(super) fn share_copier() -> Vec<Entry> {
    let request = |api, mut partition: Value| {
        partition["topic"] = json!("orders");
        json!({"api": api, "group": "billing", "session_epoch": 1, "partitions": [partition]})
    };
    let accepted = json!({"acknowledgements": [{"type": "accept"}]});
    journal(&[
        json!({"api": "ShareGroupHeartbeat", "group": "billing"}),
        request("ShareFetch", json!({"offset": 0, "end_offset": 2})),
        produce(-1),
        request("ShareFetch", accepted.clone()),
        request("ShareAcknowledge", accepted),
    ])
}

fn input() -> Input {
    Input::with_steps("[{produce: {topic: orders, values: [a]}}]").unwrap()
}

fn input_in_waves() -> Input {
    let input = Input::with_steps("[{produce: {topic: orders, values: [a, b]}}]").unwrap();
    input.in_waves(&[&"orders".to_owned()].into(), &[50]).unwrap()
}

fn faults_with(input: &Input, runs: [&[Entry]; 2], may_lose_data: bool) -> Vec<Fault> {
    let behavior = &Behavior::of(&runs);
    let (unclean_elections, power_loss) = (may_lose_data, may_lose_data);
    single_faults(&[Topology { input, behavior, unclean_elections, power_loss }])
}

fn faults(journal: &[Entry]) -> Vec<Fault> {
    faults_with(&input(), [journal, journal], false)
}

/// The single faults of a program that copies records at least once.
pub(crate) fn copier_faults() -> Vec<Fault> {
    faults(&copier("billing"))
}

/// A finding of `examples/explore/python/commit_before_flush.py`, as the search wrote it.
pub(crate) fn recording() -> Recording {
    serde_json::from_str(include_str!("../../testdata/commit-before-flush.json")).unwrap()
}

fn steps(faults: &[Fault]) -> String {
    faults.iter().map(|fault| fault.effect.step().to_string()).collect()
}

#[test]
fn every_plan_is_a_valid_scenario_on_highwater_and_kafka_with_its_own_description() {
    let programs = [
        (input(), copier("a \"group\": @")),
        (Input::on_demand(), transactional_copier("copier-1")),
        (input(), share_copier()),
        (input_in_waves(), transactional_copier("copier-1")),
    ];
    let programs = programs.map(|(input, journal)| (input, journal.clone(), journal));
    let random = (input(), transactional_copier("a"), transactional_copier("b"));
    for (input, first, second) in programs.into_iter().chain([random]) {
        let singles = faults_with(&input, [&first, &second], true);
        let plans = singles
            .iter()
            .filter(|fault| fault.effect.fault.skip == 0)
            .map(|fault| Plan::of([fault.clone()]));
        let mut descriptions = BTreeSet::new();
        for plan in plans {
            let text = input.scenario("t", &plan, &json!({"restart": true})).draft.to_yaml();
            if let Err(error) =
                ScenarioFile::parse_for("plan.yaml", text.as_bytes(), BackendKind::Real, true)
            {
                panic!("{error}\n{text}");
            }
            // Only an unclean election, which is not tried by default, needs Highwater's nodes.
            let on_kafka =
                ScenarioFile::parse_for("plan.yaml", text.as_bytes(), BackendKind::Kafka, true);
            let loses_records =
                plan.faults.iter().any(|fault| fault.category == Category::UncleanElection);
            assert_eq!(on_kafka.is_err(), loses_records, "{plan}: {:?}", on_kafka.err());
            assert!(descriptions.insert(plan.to_string()), "{plan} is planned twice");
        }
    }
}

#[test]
fn a_recorded_journal_has_the_sites_of_the_program_and_not_of_its_input() {
    let behavior = Behavior::of(&[&recording().journal]);
    let sites = behavior.sites.iter().map(|it| (it.api, it.subject.as_deref(), it.requests));
    let expected = [
        (ApiKey::JoinGroup, Some("billing"), 4),
        (ApiKey::InitProducerId, None, 2),
        (ApiKey::SyncGroup, Some("billing"), 2),
        (ApiKey::OffsetFetch, Some("billing"), 2),
        (ApiKey::ListOffsets, Some("orders"), 3),
        (ApiKey::Fetch, Some("orders"), 3),
        (ApiKey::OffsetCommit, Some("billing"), 2),
        (ApiKey::Produce, Some("invoices"), 4),
    ];
    assert_eq!(Vec::from_iter(sites), expected);
    assert!(behavior.consumes() && !behavior.has_random_groups);
}

#[test]
fn a_fault_has_the_same_shard_whatever_a_machine_observes() {
    let commit = json!({"api": "OffsetCommit", "group": "other-name"});
    let slower = journal(&[consumer("other-name"), vec![produce(-1); 2], vec![commit; 3]].concat());
    let (here, there) = (copier_faults(), faults(&slower));
    assert_ne!(here.len(), there.len());
    let hashes = |faults: &[Fault]| BTreeSet::from_iter(faults.iter().map(|fault| fault.hash));
    assert_eq!(hashes(&here), hashes(&there));
}

#[test]
fn the_likeliest_faults_come_first() {
    let faults: Vec<String> = copier_faults().iter().map(Fault::to_string).collect();
    let expected = [
        "crash the program while the first Produce to invoices is on its way, and lose that request",
        "hold the first Produce to invoices for 6 s, then crash the program and lose that request",
        "crash the program just before the first OffsetCommit of group billing",
        "lose the response to the first Produce to invoices",
    ];
    assert_eq!(faults[..4], expected);
    for ordinal in ["3rd", "5th"] {
        assert!(
            faults.contains(&format!("lose the response to the {ordinal} Produce to invoices"))
        );
    }
}

#[test]
fn a_share_consumer_s_acknowledgements_are_one_site_whichever_request_carries_them() {
    let faults = faults(&share_copier());
    let of_acknowledgements = faults.iter().filter(|it| it.effect.fault.with_acknowledgements);
    let texts = of_acknowledgements.take(6).map(|fault| {
        assert_eq!((&fault.effect.fault.api, fault.requests), (&None, 2));
        fault.to_string().replace("the first acknowledgement of records from orders", "@")
    });
    let expected = [
        "crash the program just after @",
        "fail the Produce that follows @ with TOPIC_AUTHORIZATION_FAILED",
        "lose the response to @",
        "kill the leader with records in flight, just before @-0",
        "expire the records' lock just before @",
        "kill the share coordinator just before @-0",
    ];
    assert_eq!(Vec::from_iter(texts), expected);
}

#[test]
fn each_kind_of_request_gets_each_kind_of_fault() {
    let faults = faults(&transactional_copier("copier-1"));
    let apis: BTreeSet<&str> =
        faults.iter().filter_map(|it| it.effect.fault.api.as_deref()).collect();
    assert_eq!(apis.len(), 10, "{apis:?}");
    for api in apis {
        let has = |category| {
            faults
                .iter()
                .any(|it| it.category == category && it.effect.fault.api.as_deref() == Some(api))
        };
        let kinds =
            [Category::Connection, Category::RetriableError, Category::FatalError, Category::Crash];
        assert!(kinds.into_iter().all(has), "{api}");
        assert_eq!(has(Category::Leader), ["Produce", "Fetch"].contains(&api), "{api}");
        assert_eq!(has(Category::Coordinator), api != "Produce", "{api}");
    }
}

#[test]
fn a_program_that_consumes_nothing_is_never_crashed_or_started_again() {
    // Reading its own output does not make it a consumer.
    let own = json!({"api": "Fetch", "partitions": [{"topic": "invoices", "end_offset": 1}]});
    let join = json!({"api": "JoinGroup", "group": "verifier"});
    let steps = steps(&faults(&journal(&[produce(-1), join, own])));
    assert!(steps.contains("drop-response"));
    assert!(!steps.contains("kill-command") && !steps.contains("start-command"), "{steps}");
}

#[test]
fn a_topic_that_the_program_writes_is_input_if_the_file_produces_to_it() {
    let fetch = json!({"api": "Fetch", "partitions": [{"topic": "invoices", "end_offset": 1}]});
    let mut input = produce(-1);
    input["client_id"] = "testkit".into();
    assert!(Behavior::of(&[&journal(&[input, fetch, produce(-1)])]).consumes());
}

#[test]
fn errors_fit_the_acks_of_the_request() {
    let steps = |acks| steps(&faults(&journal(&[produce(acks)])));
    assert!(steps(-1).contains("NOT_ENOUGH_REPLICAS"));
    assert!(steps(1).contains("NOT_LEADER") && !steps(1).contains("NOT_ENOUGH_REPLICAS"));
    assert!(!steps(0).contains("error") && !steps(0).contains("drop-response"));
    assert_eq!(faults(&journal(&[produce(1)]))[0].category, Category::Leader);
}

#[test]
fn faults_that_lose_data_are_opt_in() {
    let journal = copier("billing");
    for is_allowed in [false, true] {
        let steps = steps(&faults_with(&input(), [&journal, &journal], is_allowed));
        assert_eq!(steps.contains("lose-records"), is_allowed);
        assert_eq!(steps.contains("power-loss"), is_allowed);
    }
}

#[test]
fn a_name_that_changes_with_each_run_is_in_no_plan() {
    let runs = [transactional_copier("random-1"), transactional_copier("random-2")];
    let steps = steps(&faults_with(&input(), [&runs[0], &runs[1]], false));
    assert!(steps.contains("EndTxn") && steps.contains("billing"));
    assert!(!steps.contains("random"), "{steps}");
    assert!(
        steps.contains(r#"{"expire-transaction":{"transaction":"$paused.transaction"}}"#),
        "{steps}"
    );
}

#[test]
fn one_broker_leads_all_partitions_if_records_have_no_key() {
    let leader_fault = |request| {
        faults(&journal(&[request])).into_iter().find(|it| it.category == Category::Leader).unwrap()
    };
    let keyed = leader_fault(produce(1));
    assert_eq!((keyed.setup.len(), keyed.effect.fault.partition), (0, Some(1)));
    let mut request = produce(1);
    request["partitions"][0]["records"][0]["key"] = Value::Null;
    let unkeyed = leader_fault(request);
    assert_eq!((unkeyed.setup.len(), unkeyed.effect.fault.partition), (2, None));
}

fn by(service: &str, mut request: Value) -> Value {
    (request["service"], request["instance"]) = (service.into(), service.into());
    request
}

#[test]
fn each_service_is_crashed_and_no_fault_is_aimed_at_a_helper() {
    let mut check = consumer("check").remove(3);
    check["helper"] = "check".into();
    let (journal, input) = (journal(&[by("relay", produce(-1)), check]), input());
    let behaviors =
        ["api", "relay"].map(|name| Behavior::of_service(&[&journal], Some(name), true));
    let topology = |behavior| Topology {
        input: &input,
        behavior,
        unclean_elections: false,
        power_loss: false,
    };
    let faults = single_faults(&behaviors.each_ref().map(topology));
    let texts = Vec::from_iter(faults.iter().map(Fault::to_string));
    let crashes = [
        "crash relay while the first Produce to invoices is on its way, and lose that request",
        "crash api at the first Produce to invoices by relay",
    ];
    assert_eq!(texts[..2], crashes);
    assert!(texts.contains(&"freeze api for 2 s at the first Produce to invoices by relay".into()));
    assert!(faults.iter().all(|it| it.effect.fault.service.as_deref() == Some("relay")));
    assert!(!steps(&faults).contains("Fetch"));
}

#[test]
fn a_worker_group_is_not_the_consumer_s_group() {
    let workers = json!({"api": "JoinGroup", "group": "workers", "protocol_type": "connect"});
    let journal = journal(&[vec![workers], consumer("billing"), vec![produce(-1)]].concat());
    assert_eq!(Behavior::of(&[&journal]).groups, ["billing"]);
    let rebalances = Vec::from_iter(
        faults(&journal).into_iter().filter(|it| it.category == Category::Rebalance),
    );
    assert!(steps(&rebalances).contains("billing") && !steps(&rebalances).contains("workers"));
}

#[test]
fn a_second_instance_that_waits_for_the_first_has_not_taken_over() {
    let fault =
        copier_faults().into_iter().find(|it| it.to_string().contains("taken over")).unwrap();
    let entry = |at_us: u64, instance, mut entry: Value| {
        (entry["at_us"], entry["service"], entry["instance"]) =
            (at_us.into(), "main".into(), json!(instance));
        entry
    };
    let change = |change| json!({"event": "program", "name": "", "change": change});
    for (joined_us, has_worked) in [(2, true), (4, false)] {
        let join = entry(joined_us, "second", json!({"api": "JoinGroup", "group": "billing"}));
        let journal = journal(&[
            entry(1, "second", change("started")),
            entry(3, "main", change("thawed")),
            join,
        ]);
        assert_eq!(fault.has_second_instance_worked(&journal), has_worked);
    }
}

#[test]
fn a_framework_s_own_topic_comes_after_the_application_s() {
    let mut config = produce(-1);
    config["partitions"][0]["topic"] = "configs".into();
    let mut behavior = Behavior::of(&[&journal(&[config, produce(-1)])]);
    behavior.select_data(|topic| topic == "invoices");
    let (input, behavior) = (&input(), &behavior);
    let faults =
        single_faults(&[Topology { input, behavior, unclean_elections: false, power_loss: false }]);
    let is_own = |it: &Fault| it.to_string().contains("configs");
    assert!(faults.iter().all(|it| it.kind.is_none() == is_own(it)));
    assert!(!faults[..20].iter().any(is_own) && faults.iter().any(is_own));
}

fn named(faults: &[Fault], text: &str) -> Fault {
    faults.iter().find(|it| it.to_string().contains(text)).expect(text).clone()
}

/// The names of a plan's steps, with the transaction of each `produce`.
fn outline(input: &Input, fault: Fault) -> String {
    let script = input.scenario("t", &Plan::of([fault]), &json!({})).draft.script;
    let name = |step: &Value| match step.as_object().and_then(|it| it.keys().next()) {
        Some(name) => {
            step["produce"]["transaction"].as_str().unwrap_or(name).replace("-orders", "")
        }
        None => step.as_str().unwrap().to_owned(),
    };
    let mut names = Vec::from_iter(script.iter().map(name));
    names.dedup();
    names.join(" ")
}

#[test]
fn faults_that_wait_for_no_request_are_steps_around_the_input() {
    let (input, journal) = (input_in_waves(), transactional_copier("copier-1"));
    let faults = faults_with(&input, [&journal, &journal], false);
    let outline = |text| outline(&input, named(&faults, text));
    let wave = "aborted committed aborted abort commit";
    assert_eq!(
        outline("among aborted"),
        format!("{wave} start-command await-output {wave} open expect-output")
    );
    assert!(
        outline("after deleted")
            .starts_with("produce delete-records produce delete-records produce start")
    );
    assert!(
        outline("is idle").ends_with(
            "await-output client-fault sleep release await-output produce expect-output"
        )
    );
}

#[test]
fn a_consumer_that_reads_uncommitted_records_gets_no_aborted_ones() {
    let outline = outline(&input(), named(&copier_faults(), "in transactions"));
    assert_eq!(outline, "committed commit start-command expect-output");
}

#[test]
fn input_that_has_another_writer_stays_regular() {
    let (mut input, journal) = (input(), copier("billing"));
    input.live_topics.insert("orders".into());
    let faults = faults_with(&input, [&journal, &journal], false);
    assert!(faults.iter().all(|it| it.category != Category::IrregularInput));
}

#[test]
fn a_broker_that_is_killed_has_the_roles_that_the_plan_names() {
    let faults = faults(&transactional_copier("copier-1"));
    let text = |fault| input().scenario("t", &Plan::of([fault]), &json!({})).draft.to_yaml();
    let all = text(named(&faults, "both leader and coordinator"));
    assert_eq!((all.matches("to: 3").count(), all.contains("kill: 3")), (2 + 2 + 2, true), "{all}");
    let lasting = text(named(&faults, "EndTxn of producer copier-1, and leave it down"));
    assert!(
        ["transaction: copier-1, to: 3", "kill: 3", "leave_down"]
            .iter()
            .all(|it| lasting.contains(it)),
        "{lasting}"
    );
}

/// Gives the entries the times 0, 1, 2 and so on.
fn in_sequence(entries: &[Value]) -> Vec<Entry> {
    let mut journal = journal(entries);
    journal.iter_mut().zip(0..).for_each(|(entry, at_us)| entry.at_us = at_us);
    journal
}

#[test]
fn sigterm_and_a_rebalance_test_nothing_once_the_work_is_done() {
    let change =
        |change| json!({"event": "program", "name": "main", "change": change, "node": null});
    let offsets = json!([{"topic": "orders", "offset": 4, "applied": true}]);
    let commit = json!({"api": "OffsetCommit", "group": "billing", "partitions": offsets});
    let heartbeat =
        json!({"api": "Heartbeat", "group": "billing", "errors": ["UNKNOWN_MEMBER_ID"]});
    for (text, event, last_tested) in [
        ("SIGTERM to the program just after", vec![change("stopped"), change("started")], 1),
        ("session just before the first Fetch", vec![heartbeat], 2),
    ] {
        for position in 1..=3 {
            let mut entries = vec![consumer("billing").remove(3), produce(-1), commit.clone()];
            entries.splice(position..position, event.clone());
            let missed = named(&copier_faults(), text).untested(
                &in_sequence(&entries),
                Duration::ZERO,
                None,
            );
            assert_eq!(missed.is_none(), position <= last_tested, "{text} at {position}");
        }
    }
}

#[test]
fn only_other_values_that_are_not_from_hidden_records_leave_irregular_input_untested() {
    let plan = Plan::of([named(&copier_faults(), "in transactions")]);
    let wrong = |kind, expected: usize, found: usize| json!({"kind": kind, "records": [{"topic": "out", "id": "a", "expected": expected, "found": vec![(0, 0); found]}]});
    for (value, further, is_tested) in [
        ("a at offset 3", None, false),
        ("HIDDEN-BY-HIGHWATER-ABORTED", None, true),
        ("a at offset 3", Some(wrong("duplicated", 1, 2)), true),
        ("a at offset 3", Some(wrong("no-progress", 1, 0)), true),
    ] {
        let violations =
            [wrong("lost", 1, 0), wrong("unexpected", 0, 1)].into_iter().chain(further);
        let comparison =
            json!({"expected": 1, "read": 1, "violations": Vec::from_iter(violations)});
        let comparison = serde_json::from_value(comparison).unwrap();
        let mut run = scenarios::output::Observation::default();
        run.records.push(Default::default());
        run.records[0].value = Some(value.into());
        assert_eq!(plan.untested(&run, &comparison).is_none(), is_tested, "{value}");
        assert_eq!(Plan::of([copier_faults().remove(0)]).untested(&run, &comparison), None);
    }
}

#[test]
fn no_aimed_fault_has_an_error_that_its_version_lacks() {
    let aborts = |version: i16| {
        let mut journal = serde_json::to_value(transactional_copier("copier-1")).unwrap();
        journal.as_array_mut().unwrap().iter_mut().for_each(|it| it["version"] = version.into());
        let journal: Vec<Entry> = serde_json::from_value(journal).unwrap();
        steps(&faults(&journal)).contains("TRANSACTION_ABORTABLE")
    };
    assert_eq!([10, 11, 12].map(aborts), [false, true, false]);
}

/// A consumer that validates its position after a leader has moved.
pub(crate) fn leader_change_recovery() -> Vec<Fault> {
    recovery_after("move the leader")
}

pub(crate) fn recovery_after(cause: &str) -> Vec<Fault> {
    let later =
        ["Metadata", "Heartbeat", "Fetch", "OffsetForLeaderEpoch"].map(|api| json!({"api": api}));
    let (fault, behavior) = (named(&copier_faults(), cause), Behavior::of(&[&copier("billing")]));
    let (input, behavior) = (&input(), &behavior);
    let topology = Topology { input, behavior, unclean_elections: false, power_loss: false };
    recovery_faults(&journal(&later), &[(&fault, Duration::ZERO)], &[topology])
}

#[test]
fn a_second_fault_is_aimed_at_the_request_that_the_first_has_caused() {
    let plan = Plan::of([leader_change_recovery().remove(0)]);
    let second = "; move the input's leaders just before the first OffsetForLeaderEpoch";
    assert!(
        plan.to_string().starts_with("move the leader") && plan.to_string().ends_with(second),
        "{plan}"
    );
}
