//! A pause is not held against other nodes or clients, and a retry does not turn a success into an
//! error. `tools/pauses` pauses whole failover tests at random moments.

use std::process::Command;
use std::time::Duration;

use anyhow::{Context, Result};
use protocol::ErrorCode;
use protocol::messages::{CreateTopicsRequest, DeleteTopicsRequest};
use rustix::process::Signal;
use serde_json::json;
use testkit::client::{batch_of, create_topic_request, delete_topics_request};
use testkit::model::{Action, ClientFault, Condition};
use testkit::real::control::ControlClient;

use super::control_api::up_with;
use crate::support::process::{Process, highwater, stdout_of, text};
use crate::support::{BINARY, Presets, TIMEOUT, cluster, load, permit};

/// Longer than the session timeout, and than the lag limit plus the interval of its check.
const PAUSE: Duration = Duration::from_secs(7);

#[test]
fn a_paused_leader_does_not_count_its_pause_as_lag() -> Result<()> {
    let _permit = permit::shared();
    let builder = cluster().fast().set("broker.session.timeout.ms", 600_000);
    let mut cluster = builder.with_faults(true).start()?;
    cluster.perform(&Action::create_topic("t", &[&[1, 2]], &[]))?;
    cluster.perform(&Action::produce("t", &["a"]))?;
    cluster.perform(&Action::freeze(2))?;
    assert_eq!(cluster.client(1)?.produce("t", 0, 1, batch_of(&[b"b"])?, TIMEOUT)?.error_code, 0);
    cluster.perform(&Action::freeze(1))?;
    std::thread::sleep(PAUSE);
    cluster.perform(&Action::thaw(1))?;
    // The leader's overdue ISR check would have removed the follower by now.
    std::thread::sleep(Duration::from_millis(500));
    let snapshot = cluster.snapshot(false);
    assert_eq!(snapshot.partition("t", 0).context("no partition")?.isr, [1, 2]);
    // The time for which only the follower is frozen still counts.
    cluster.wait(Condition::on("t", 0).isr(&[1]))?;
    Ok(())
}

#[test]
fn a_wait_outlasts_a_pause_of_the_whole_cluster() -> Result<()> {
    let _permit = permit::shared();
    let mut up = up_with(&load::fast_options());
    up.stdout(&["action", "create-topic", "t"]);
    let control = ControlClient::new(&up.control);
    let condition =
        json!({ "topic": "t", "values": ["a"], "timeout_ms": PAUSE.as_millis() as u64 });
    let wait = std::thread::spawn(move || control.post("/actions", &json!({ "wait": condition })));
    std::thread::sleep(Duration::from_millis(500));
    up.process.signal(Signal::STOP);
    std::thread::sleep(PAUSE);
    up.process.signal(Signal::CONT);
    std::thread::sleep(Duration::from_millis(500));
    let produce =
        format!("echo a | {} produce --topic t --bootstrap-server {}", BINARY, up.bootstrap);
    stdout_of(Command::new("sh").args(["-c", &produce]));
    wait.join().expect("no panic")?;
    Ok(())
}

#[test]
fn a_forwarded_request_succeeds_although_the_controllers_response_is_lost() -> Result<()> {
    let _permit = permit::shared();
    let builder = cluster().brokers(1).fast().set("controller.quorum.request.timeout.ms", 1000);
    let mut cluster = builder.with_faults(true).start()?;
    let mut client = cluster.client(1)?;
    let timeout_ms = TIMEOUT.as_millis() as i32;

    let drop = Action::drop_messages("response:CreateTopics", None, None);
    let fault = cluster.perform(&drop)?.fault_ids[0];
    let request = CreateTopicsRequest { timeout_ms, ..create_topic_request("t", &[&[1]], &[]) };
    let sent = client.send(7, request.into())?;
    cluster.wait(Condition::fault_hits(fault, 1))?;
    cluster.perform(&Action::Heal)?;
    let response = client.receive::<CreateTopicsRequest>(7, sent)?;
    assert_eq!(ErrorCode::from_code(response.topics[0].error_code), ErrorCode::None);

    // This time the controller also restarts.
    let drop = Action::drop_messages("response:DeleteTopics", None, None);
    let fault = cluster.perform(&drop)?.fault_ids[0];
    let request = DeleteTopicsRequest { timeout_ms, ..delete_topics_request(&["t"]) };
    let sent = client.send(5, request.into())?;
    cluster.wait(Condition::fault_hits(fault, 1))?;
    for action in [Action::kill(3000), Action::Heal, Action::start(3000)] {
        cluster.perform(&action)?;
    }
    let response = client.receive::<DeleteTopicsRequest>(5, sent)?;
    assert_eq!(ErrorCode::from_code(response.responses[0].error_code), ErrorCode::None);
    Ok(())
}

#[test]
fn a_tool_succeeds_after_a_lost_response_only_if_it_made_the_change() -> Result<()> {
    let _permit = permit::shared();
    let builder = cluster().brokers(1).set("offsets.topic.replication.factor", 1);
    let mut cluster = builder.with_faults(true).start()?;
    let server = cluster.bootstrap();
    let run = |line: &str| {
        let line = format!("{line} --bootstrap-server {server}");
        highwater(&line.split(' ').collect::<Vec<_>>())
    };
    let user = "kafka-configs --alter --entity-type users --entity-name u";
    assert!(run(&format!("{user} --add-config SCRAM-SHA-256=[password=p]")).status.success());
    let delete_credential = format!("{user} --delete-config SCRAM-SHA-256");
    cluster.perform(&Action::create_topic("read", &[&[1]], &[]))?;
    let commit = "groups --reset-offsets --group g --topic read --to-earliest --execute";
    assert!(run(commit).status.success());
    for (api, line, rejection) in [
        ("DeleteGroups", "groups --delete --group g", "GroupIdNotFound"),
        ("CreateTopics", "topics --create --topic t", "TopicExists"),
        ("CreatePartitions", "topics --alter --topic t --partitions 2", "InvalidPartitions"),
        ("AlterUserScramCredentials", &delete_credential, "ResourceNotFound"),
    ] {
        for is_new in [true, false] {
            let fault = ClientFault::drop_response().api(api).count(1);
            let id = cluster.perform(&Action::ClientFault(fault))?.fault_ids[0];
            let output = run(line);
            let printed = text(&output.stdout) + &text(&output.stderr);
            assert_eq!(
                (output.status.success(), printed.contains(rejection)),
                (is_new, !is_new),
                "{line}: {printed}"
            );
            cluster.wait(Condition::fault_hits(id, 1))?;
        }
    }
    Ok(())
}

#[test]
fn a_tool_whose_attempts_were_rejected_does_not_claim_the_topic_of_another() -> Result<()> {
    let _permit = permit::shared();
    let mut cluster = cluster().brokers(1).start()?;
    let mut command = Command::new(BINARY);
    command.args("topics --create --topic t --replication-factor 3 --bootstrap-server".split(' '));
    let mut tool = Process::spawn(command.arg(cluster.bootstrap()));
    tool.wait_for_output("InvalidReplicationFactor");
    cluster.perform(&Action::create_topic("t", &[&[1]], &[]))?;
    tool.wait_for_output("TopicExists");
    Ok(())
}

#[test]
fn adding_partitions_to_several_topics_stops_at_the_first_timeout() -> Result<()> {
    let _permit = permit::shared();
    let mut cluster = cluster().brokers(1).with_faults(true).start()?;
    for topic in ["a", "b"] {
        cluster.perform(&Action::create_topic(topic, &[&[1]], &[]))?;
    }
    let fault = json!({"api": "CreatePartitions", "topic": "a", "action": "error",
        "error": "REQUEST_TIMED_OUT"});
    cluster.perform(&Action::from_parts("client-fault", fault)?)?;
    let config = tempfile::NamedTempFile::new()?;
    std::fs::write(&config, "default.api.timeout.ms=5000")?;
    let line = format!(
        "topics --alter --topic a|b --partitions 2 --bootstrap-server {} --command-config {}",
        cluster.bootstrap(),
        config.path().display()
    );
    let output = highwater(&line.split(' ').collect::<Vec<_>>());
    let printed = text(&output.stdout) + &text(&output.stderr);
    assert!(printed.contains("timed out after"), "{printed}");
    assert!(cluster.snapshot(false).partition("b", 1).is_none());
    Ok(())
}
