//! Actions on real nodes, through Rust, HTTP and the command line.

use std::process::Command;
use std::time::Duration;

use protocol::messages::offset_commit_request::{
    OffsetCommitRequestPartition, OffsetCommitRequestTopic,
};
use protocol::messages::{ListGroupsRequest, OffsetCommitRequest};
use protocol::records::{BatchBuilder, Compression, ProducerStamp};
use protocol::{Offset, ProducerEpoch, ProducerId};
use serde_json::{Value, json};
use testkit::client::{Client, epoch_end_request};
use testkit::model::action::{Acks, CreateTopic, Produce};
use testkit::model::{Action, Condition, ErrorKind, Target};

use super::control_api::{JSON, Up, http, up_with};
use crate::support::process::Process;
use crate::support::{BINARY, Presets, TIMEOUT, cluster, load, permit, retry};

/// A compressed batch of an idempotent producer.
fn idempotent_batch(base_sequence: i32, values: &[&str]) -> bytes::Bytes {
    let stamp = ProducerStamp { id: ProducerId(7), epoch: ProducerEpoch(0), base_sequence };
    let mut builder =
        BatchBuilder::new(Offset::ZERO).compression(Compression::Gzip).producer(stamp);
    let now = std::time::UNIX_EPOCH.elapsed().expect("a clock").as_millis() as i64;
    for value in values {
        builder.append(now, None, Some(value.as_bytes()), []).expect("a record");
    }
    builder.build().expect("a batch")
}

#[test]
fn lose_records_truncates_inside_a_batch_and_reset_forgets_topics_and_groups() -> anyhow::Result<()>
{
    let _permit = permit::shared();
    let mut cluster = cluster().fast().with_faults(true).start()?;
    let topic = CreateTopic::new("t").replicas(&[&[1, 2, 3]]).config("min.insync.replicas", 2);
    cluster.perform(&topic.clone().into())?;
    let written =
        cluster.client(1)?.produce("t", 0, -1, idempotent_batch(0, &["a", "b", "c"]), TIMEOUT)?;
    assert_eq!(written.error_code, 0);
    cluster.perform(&Action::produce("t", &["d"]))?;
    let error = cluster.perform(&Action::lose_records("t", 0, 5)).unwrap_err();
    assert_eq!(error.kind, ErrorKind::WrongState, "{error}");

    let leader = cluster.perform(&Action::lose_records("t", 0, 2))?.node.expect("a leader");
    for node in 1..=3 {
        let now = Condition::on("t", 0).node(node).values(&["a", "b"]).isr(&[1, 2, 3]);
        cluster.perform(&Action::Expect(now.lost(&["d"]).timeout(Duration::ZERO)))?;
    }
    let mut client = cluster.client(leader)?;
    let response = client.call(4, epoch_end_request("t", 0, -1, 0))?;
    assert_eq!(response.topics[0].partitions[0].end_offset, 2);
    // The producer's sequence continues after the records that are left.
    let resent = client.produce("t", 0, -1, idempotent_batch(2, &["c"]), TIMEOUT)?;
    assert_eq!((resent.error_code, resent.base_offset), (0, 2));
    cluster.perform(&Produce::new("t", &["e"]).acks(Acks::None).into())?;
    cluster.perform(&Action::Wait(Condition::on("t", 0).values(&["a", "b", "c", "e"])))?;

    let coordinator = cluster.perform(&Action::freeze(Target::Coordinator("g".into())))?.node;
    let coordinator = coordinator.expect("a coordinator");
    cluster.perform(&Action::thaw(coordinator))?;
    retry("an offset commit", || {
        (1..=3)
            .find_map(|node| commit(&mut cluster.client(node).ok()?))
            .ok_or_else(|| anyhow::anyhow!("no broker accepted it"))
    });
    cluster.perform(&Action::full_disk(coordinator % 3 + 1))?;
    cluster.perform(&Action::isolate(coordinator))?;
    cluster.perform(&Action::Reset)?;
    assert_eq!(cluster.snapshot(true).topics, []);
    cluster.perform(&topic.into())?;
    assert_eq!(cluster.perform(&Action::produce("t", &["new"]))?.offset, Some(0));
    cluster.perform(&Action::isolate(Target::Coordinator("g".into())))?;
    cluster.perform(&Action::Heal)?;
    for node in 1..=3 {
        let groups = retry("the groups", || {
            let response = cluster.client(node)?.call(4, ListGroupsRequest::default())?;
            anyhow::ensure!(response.error_code == 0, "error {}", response.error_code);
            Ok(response.groups)
        });
        assert_eq!(groups, []);
    }
    Ok(())
}

/// Commits an offset for the group `g`, if this broker is its coordinator.
fn commit(client: &mut Client) -> Option<()> {
    let partitions = vec![OffsetCommitRequestPartition::default()];
    let request = OffsetCommitRequest {
        group_id: "g".into(),
        topics: vec![OffsetCommitRequestTopic {
            name: "t".into(),
            partitions,
            ..Default::default()
        }],
        ..Default::default()
    };
    (client.call(8, request).ok()?.topics[0].partitions[0].error_code == 0).then_some(())
}

fn post(up: &Up, path: &str, body: Value) -> (u16, Value) {
    http(&up.control, "POST", path, JSON, body.to_string().as_bytes())
}

#[test]
fn every_action_works_over_http_and_on_the_command_line() {
    let _permit = permit::shared();
    let up = up_with(&load::fast_options());
    let run = |line: &str| up.stdout(&line.split(' ').collect::<Vec<_>>());
    run("action create-topic t --replicas 1,2,3 --config min.insync.replicas=2");
    run("action set-config t retention.ms=600000");
    assert_eq!(run("action produce t a b\n c"), "node 1: acknowledged at offset 0\n");
    assert_eq!(run("action read-replica t --node 2").lines().nth(1), Some("1\t0\tnull\t\"b\\n\""));
    assert!(run("fault move-leader t --to 3").starts_with("node 3 leads t-0"));
    assert!(run("fault lose-records t 2").starts_with("t-0 lost 2 records from offset 1"));
    run("fault rolling-restart");
    run("action expect t --values a --isr 1,2,3 --lost b\n c");
    run("fault slow-disk leader:t --latency-ms 1");
    run("fault repair-disk leader:t");
    for fault in ["power-loss", "wipe"] {
        let (status, outcome) =
            post(&up, &format!("/faults/{fault}"), json!({ "node": "leader:t" }));
        assert_eq!(status, 200, "{outcome}");
        run(&format!("action wait t --not-leader {}", outcome["node"]));
        run(&format!("fault start {}", outcome["node"]));
        run(&format!("action wait t --isr 1,2,3 --node {} --values a", outcome["node"]));
    }

    // A pending wait holds no lock, so the request that satisfies it gets through.
    std::thread::scope(|scope| {
        let waiting = scope.spawn(|| post(&up, "/actions/wait", json!({ "controller": "none" })));
        run("action expect --controller 3000");
        assert_eq!(run("fault kill controller"), "node 3000 is down\n");
        assert_eq!(waiting.join().expect("a response").0, 200);
    });
    // Without its metadata log, the controller no longer knows the brokers.
    run("fault wipe 3000");
    assert_eq!(post(&up, "/actions", json!("reset")).0, 200);
    assert_eq!(post(&up, "/actions", json!({ "create-topic": { "topic": "t" } })).0, 200);

    for (path, body, status, expected) in [
        ("/actions", json!({ "isolat": 1 }), 400, "did you mean isolate?"),
        (
            "/actions/set-config",
            json!({ "topic": "t", "config": { "retenion.ms": 1 } }),
            400,
            "did you mean retention.ms?",
        ),
        ("/faults/powerloss", json!({}), 404, "did you mean /faults/power-loss?"),
        ("/actions", json!({ "sleep": 200_000 }), 400, "at most 100000"),
        ("/faults/isolate", json!({ "node": "leader:t:1" }), 404, "no partition 1"),
        ("/faults/lose-records", json!({ "topic": "t", "count": 1 }), 409, "has only 0"),
        ("/actions/wait", json!({ "topic": "t", "log_end": 5, "timeout_ms": 0 }), 408, "log end 0"),
        ("/actions/expect", json!({ "topic": "t", "isr": [1] }), 417, "expected [1], actual [1, "),
    ] {
        let (actual, response) = post(&up, path, body);
        let error = response["error"].as_str().unwrap_or_default();
        assert!(actual == status && error.contains(expected), "{path}: {actual} {response}");
    }
    assert_eq!(up.run(&["action", "expect", "t", "--leader", "none"]).status.code(), Some(1));
    up.process.interrupt();
}

#[test]
fn action_takes_faults_lists_them_and_reports_what_it_waits_for() {
    let _permit = permit::shared();
    let up = up_with(&load::fast_options());
    let run = |line: &str| up.stdout(&line.split(' ').collect::<Vec<_>>());
    let json = |line: &str| serde_json::from_str::<Value>(&run(line)).expect("JSON");
    assert_eq!((run("fault list"), json("fault list --json")), ("no faults\n".into(), json!([])));
    assert_eq!(json("fault cut 1 2 --name x --both-ways --json")["fault_ids"], json!([1, 2]));
    assert_eq!(run("action release x"), "removed faults 1 and 2\n");
    let slow = "3: slow, 1 to 2, 1 ms latency\n";
    assert_eq!(run("fault slow 1 2 --one-way --latency-ms 1"), slow);
    run("action slow-disk 3 --latency-ms 1");
    assert_eq!(run("action list"), format!("{slow}node 3: each sync is delayed by 1 ms\n"));
    assert_eq!(json("action list --json")[1]["kind"], "slow-disk");
    assert_eq!(post(&up, "/actions/heal", json!({})).1["summary"], "removed 1 fault");

    run("fault create-topic t");
    let body = br#"{"topic": "t", "values": [1.10, 1e3]}"#;
    assert_eq!(http(&up.control, "POST", "/actions/produce", JSON, body).0, 200);
    run("action consume t --values 1.10 1e3");

    assert_eq!(run("action kill controller"), "node 3000 is down\n");
    assert!(run("action list").contains("node 3000 is down"));
    let arguments = ["action", "create-topic", "x", "--control", &up.control];
    let mut creating = Process::spawn(Command::new(BINARY).args(arguments));
    creating.wait_for_output("waiting for a broker to create topic x; last state: ");
    up.process.interrupt();
}
