//! The client journal and the trace of client faults, on simulated and real clusters alike.

use std::time::Duration;

use anyhow::Result;
use protocol::messages::join_group_request::JoinGroupRequestProtocol;
use protocol::messages::offset_commit_request::{
    OffsetCommitRequestPartition, OffsetCommitRequestTopic,
};
use protocol::messages::sync_group_request::SyncGroupRequestAssignment;
use protocol::messages::{
    InitProducerIdResponse, JoinGroupRequest, OffsetCommitRequest, ProduceRequest, SyncGroupRequest,
};
use protocol::records::{BatchBuilder, ProducerStamp};
use protocol::{Offset, ProducerEpoch, ProducerId, RequestBody, ResponseBody};
use serde_json::{Value, json};
use testkit::client::transactions::call_transaction_coordinator;
use testkit::client::{
    CoordinatorType, add_partitions_to_txn_request, end_txn_request, fetch_request,
    find_coordinator_request, init_producer_id_request, produce_request,
};
use testkit::harness::{Harness, Host};
use testkit::model::journal::{Applied, Delivery, Event, Journal};
use testkit::model::{Action, ClientFault, ClusterSetup, Preset};
use testkit::real::Cluster;
use testkit::sim::SimSetup;

type Test = fn(&mut Harness<dyn Host>, &Journal) -> Result<()>;

/// Runs `test` on both backends, with a topic `t` on brokers 1 and 2.
fn on_both_backends(test: Test) -> Result<()> {
    let run = |cluster: &mut Harness<dyn Host>| {
        cluster.perform(&Action::create_topic("t", &[&[1, 2]], &[]))?;
        assert!(cluster.journal().is_none());
        let journal = cluster.start_journal()?;
        test(cluster, &journal)
    };
    let _permit = crate::permit::shared();
    let mut setup = ClusterSetup::with_brokers(3);
    setup.preset = Some(Preset::Fast);
    setup = crate::load::fast_overrides().fold(setup, |setup, (key, value)| setup.set(key, value));
    // A follower that a test holds back must stay in the ISR.
    setup = setup.set("replica.lag.time.max.ms", 60_000);
    let mut simulated = SimSetup::new(7);
    simulated.cluster = setup.clone();
    run(&mut Harness::simulated(simulated)?)?;
    run(&mut Harness::real(&setup, Cluster::builder().in_one_process())?)
}

fn perform(cluster: &mut Harness<dyn Host>, action: Value) -> Result<()> {
    cluster.perform(&Action::from_json(action)?)?;
    Ok(())
}

fn inject(cluster: &mut Harness<dyn Host>, fault: ClientFault) -> Result<u64> {
    Ok(cluster.perform(&Action::ClientFault(fault.count(1)))?.fault_ids[0])
}

/// An idempotent write of one record.
fn write(sequence: i32, value: &str) -> Result<ProduceRequest> {
    let stamp =
        ProducerStamp { id: ProducerId(9), epoch: ProducerEpoch(0), base_sequence: sequence };
    let mut batch = BatchBuilder::new(Offset::ZERO).producer(stamp);
    batch.append(1, Some(b"k"), Some(value.as_bytes()), [])?;
    Ok(produce_request("t", 0, -1, batch.build()?, Duration::from_secs(60)))
}

/// Sends a request to the coordinator of the transaction `x` until it succeeds.
fn call_coordinator(
    cluster: &mut Harness<dyn Host>,
    request: impl Into<RequestBody>,
) -> Result<ResponseBody> {
    let (request, mut response) = (request.into(), None);
    cluster.wait_until("the coordinator accepts the request", |cluster| {
        let call = |node, version, body| {
            let sent = cluster.send(node, version, body)?;
            cluster.receive(sent)
        };
        response = call_transaction_coordinator(1, "x", (3, &request), call).ok();
        response.is_some()
    })?;
    Ok(response.expect("a response"))
}

/// The lines of the requests of these APIs.
fn lines(journal: &Journal, apis: &[&str]) -> Vec<String> {
    let entries = journal.read(0).entries.into_iter();
    let wanted = entries.filter(|it| it.request().is_some_and(|it| apis.contains(&&*it.api)));
    wanted.map(|entry| entry.event.to_string()).collect()
}

#[test]
fn the_journal_and_the_trace_show_what_faults_did_to_a_client() -> Result<()> {
    on_both_backends(|cluster, journal| {
        let error = inject(cluster, ClientFault::error("NOT_ENOUGH_REPLICAS").api("Produce"))?;
        cluster.call(1, 9, write(0, "a")?)?;
        let lost = inject(cluster, ClientFault::drop_response().api("Produce"))?;
        assert!(cluster.call(1, 9, write(0, "a")?).is_err());
        cluster.call(1, 9, write(0, "a")?)?;
        let late = inject(cluster, ClientFault::error("REQUEST_TIMED_OUT").api("Produce").after())?;
        cluster.call(1, 9, write(1, "b")?)?;
        let read = inject(cluster, ClientFault::error("NOT_LEADER_OR_FOLLOWER").api("Fetch"))?;
        cluster.call(1, 12, fetch_request("t", 0, 0))?;
        cluster.call(1, 12, fetch_request("t", 0, 0))?;
        let expected = [
            format!(r#"Produce acks=all t-0 ["a"]: NOT_ENOUGH_REPLICAS; fault {error} (error)"#),
            format!(
                "Produce acks=all t-0 [\"a\"] at 0 (retry): no response, connection closed, \
                 applied; fault {lost} (drop-response)"
            ),
            r#"Produce acks=all t-0 ["a"] at 0 (retry): ok"#.to_owned(),
            format!(
                r#"Produce acks=all t-0 ["b"] at 1: REQUEST_TIMED_OUT, applied; fault {late} (error)"#
            ),
            format!("Fetch t-0 at 0: NOT_LEADER_OR_FOLLOWER; fault {read} (error)"),
            "Fetch t-0 [0,2): ok".to_owned(),
        ];
        assert_eq!(lines(journal, &["Produce", "Fetch"]), expected, "followers are left out");

        let mut traced = Vec::new();
        cluster.wait_until("the faults are traced", |cluster| {
            let texts = cluster.events().into_iter().map(|event| event.text);
            traced.extend(texts.filter(|text| text.starts_with("fault")));
            traced.len() >= 4
        })?;
        let expected = [
            "fault: write gets NOT_ENOUGH_REPLICAS",
            "fault: write at 0 gets no response",
            "fault: write at 1 gets REQUEST_TIMED_OUT",
            "fault: client gets NOT_LEADER_OR_FOLLOWER",
        ];
        assert_eq!(traced, expected);
        Ok(())
    })
}

#[test]
fn a_kill_loses_no_entry_and_a_restarted_broker_reports_again() -> Result<()> {
    on_both_backends(|cluster, journal| {
        cluster.call(1, 9, write(0, "a")?)?;
        perform(cluster, json!({"cut": {"from": 2, "to": 1, "plane": "data"}}))?;
        let waiting = cluster.send(1, 9, write(1, "b")?)?;
        cluster.wait_until("the write is pending", |_| !journal.read(0).pending.is_empty())?;
        cluster.perform(&Action::kill(1))?;
        assert!(cluster.receive(waiting).is_err());
        cluster.wait_until("the write has ended", |_| journal.read(0).pending.is_empty())?;
        let page = journal.read(0);
        let writes =
            page.entries.iter().filter_map(|it| it.request()).filter(|it| it.acks.is_some());
        let outcomes = Vec::from_iter(writes.map(|it| (it.delivery, it.applied)));
        let stopped = (Delivery::BrokerStopped, Applied::Unknown);
        assert_eq!(outcomes, [(Delivery::Delivered, Applied::Yes), stopped]);
        let count = |is_wanted: fn(&Event) -> bool| {
            page.entries.iter().filter(|it| is_wanted(&it.event)).count()
        };
        assert_eq!(
            count(|it| *it == Event::Connected),
            count(|it| matches!(it, Event::Disconnected { .. }))
        );

        perform(cluster, json!({"heal": {}}))?;
        cluster.perform(&Action::start(1))?;
        cluster.call(1, 12, testkit::client::metadata_request(Some(&["t"])))?;
        let entries = journal.read(page.next).entries;
        assert!(entries.iter().any(|it| it.to_string() == "testkit -> b1: Metadata t: ok"));
        Ok(())
    })
}

#[test]
fn groups_and_transactions_are_recorded() -> Result<()> {
    on_both_backends(|cluster, journal| {
        let init = call_coordinator(cluster, init_producer_id_request(Some("x")))?;
        let init: InitProducerIdResponse = init.try_into()?;
        let producer = (init.producer_id, init.producer_epoch);
        call_coordinator(cluster, add_partitions_to_txn_request("x", producer, "t", &[0]))?;
        call_coordinator(cluster, end_txn_request("x", producer, false))?;
        let mut succeeded = lines(journal, &["InitProducerId", "AddPartitionsToTxn", "EndTxn"]);
        succeeded.retain(|line| line.ends_with(": ok"));
        let expected = [
            "InitProducerId transaction x epoch 0: ok",
            "AddPartitionsToTxn transaction x epoch 0 t-0: ok",
            "EndTxn abort transaction x epoch 0: ok",
        ];
        assert_eq!(succeeded, expected);

        let protocol = JoinGroupRequestProtocol { name: "range".into(), ..Default::default() };
        let join = JoinGroupRequest {
            group_id: "g".into(),
            session_timeout_ms: 60_000,
            rebalance_timeout_ms: 60_000,
            protocol_type: "consumer".into(),
            protocols: vec![protocol],
            ..Default::default()
        };
        let mut joined = None;
        cluster.wait_until("the member has joined", |cluster| {
            let found = cluster.call(1, 4, find_coordinator_request(CoordinatorType::Group, "g"));
            let node = found.map_or(-1, |found| found.coordinators[0].node_id);
            let response = (node > 0).then(|| cluster.call(node, 3, join.clone()).ok()).flatten();
            joined = response.filter(|it| it.error_code == 0).map(|it| (node, it.member_id));
            joined.is_some()
        })?;
        let (node, member_id) = joined.expect("a member");
        // Version 0, the topic `t` with partition 0, and no user data.
        let assignment = b"\0\0\0\0\0\x01\0\x01t\0\0\0\x01\0\0\0\0\xff\xff\xff\xff"[..].into();
        let share = SyncGroupRequestAssignment {
            member_id: member_id.clone(),
            assignment,
            ..Default::default()
        };
        let sync = SyncGroupRequest {
            group_id: "g".into(),
            generation_id: 1,
            member_id: member_id.clone(),
            assignments: vec![share],
            ..Default::default()
        };
        cluster.call(node, 3, sync)?;
        let partitions =
            vec![OffsetCommitRequestPartition { committed_offset: 2, ..Default::default() }];
        let commit = OffsetCommitRequest {
            group_id: "g".into(),
            generation_id_or_member_epoch: 1,
            member_id,
            topics: vec![OffsetCommitRequestTopic {
                name: "t".into(),
                partitions,
                ..Default::default()
            }],
            ..Default::default()
        };
        let lost = inject(cluster, ClientFault::drop_response().api("OffsetCommit"))?;
        assert!(cluster.call(node, 8, commit).is_err());
        let found = format!("FindCoordinator group g is on b{node}: ok");
        assert_eq!(lines(journal, &["FindCoordinator"]).pop(), Some(found));
        let expected = [
            "SyncGroup group g generation 1 assigned [t-0]: ok".to_owned(),
            format!(
                "OffsetCommit group g generation 1 t-0 at 2: no response, connection closed, \
                 applied; fault {lost} (drop-response)"
            ),
        ];
        assert_eq!(lines(journal, &["SyncGroup", "OffsetCommit"]), expected);
        Ok(())
    })
}
