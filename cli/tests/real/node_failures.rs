//! Nodes that fail at run time or cannot start: their messages, their exit codes, and the effect on
//! other nodes.

use std::process::{Command, Output};
use std::time::Duration;

use protocol::ErrorCode;
use rustix::process::Signal;
use testkit::client::{Client, batch_of, new_topic_request};
use testkit::model::Action;
use testkit::producer::RetryingProducer;
use testkit::real::{free_port_range, free_ports};

use crate::support::process::{Process, highwater, text};
use crate::support::volume::Volume;
use crate::support::{BINARY, Presets, TIMEOUT, cluster, permit, retry, wait_for};

/// Makes every broker write to disk, so that it notices a full volume.
fn create_topics(address: &str, count: usize) {
    for number in 0..count {
        // The node may already have failed.
        let Ok(mut client) = Client::connect(address, TIMEOUT) else { return };
        let batch = batch_of(&[b"value"]).expect("a batch");
        // Both requests may fail, because the disk is full.
        let _ = client.produce(&format!("topic-{number}"), 0, 1, batch, Duration::from_secs(1));
        let _ = client.call(5, new_topic_request(&format!("created-{number}"), 3, -1));
    }
}

#[test]
#[ignore = "needs the privilege to mount a tmpfs"]
fn a_failed_node_is_reported_and_the_others_in_the_process_keep_running() {
    let _permit = permit::shared();
    let dir = tempfile::tempdir().expect("a directory");
    let volume = Volume::mount(&dir.path().join("node2/data"));
    let port = free_port_range(6).expect("ports");
    let data = dir.path().to_str().expect("text");
    let sets = [
        "--set",
        "broker.session.timeout.ms=3000",
        "--set",
        "broker.heartbeat.interval.ms=300",
        "--set",
        "log.index.size.max.bytes=65536",
    ];
    let port_text = port.to_string();
    let mut arguments = vec!["--data", data, "--port", &port_text, "--quiet"];
    arguments.extend(sets);
    let mut child = Process::up(&arguments);
    volume.fill();
    let address = format!("127.0.0.1:{port}");
    create_topics(&address, 3);
    // Two brokers and a controller majority remain, so the cluster stays available.
    let failed = format!("127.0.0.1:{}", port + 2);
    wait_for("node 2 to stop listening", || Client::connect(&failed, TIMEOUT).is_err());
    // Any of the earlier topics is missing if node 2 was the active controller when it failed.
    retry("a new topic", || {
        let response =
            Client::connect(&address, TIMEOUT)?.call(5, new_topic_request("after", 1, 2))?;
        let error = ErrorCode::from_code(response.topics[0].error_code);
        anyhow::ensure!(
            matches!(error, ErrorCode::None | ErrorCode::TopicAlreadyExists),
            "{error}"
        );
        Ok(())
    });
    let mut producer = RetryingProducer::new(&address, "after", 0).expect("a producer");
    for _ in 0..20 {
        producer.send(b"after", TIMEOUT).expect("acknowledged");
    }
    let (code, text) = (child.stop(Signal::INT).code(), child.stderr());
    assert_eq!(code, Some(1), "{text}");
    assert!(text.contains("node 2 failed and is stopped"), "{text}");
}

#[test]
#[ignore = "needs the privilege to mount a tmpfs"]
fn up_exits_with_the_cause_when_its_last_node_fails() {
    let _permit = permit::shared();
    let dir = tempfile::tempdir().expect("a directory");
    let volume = Volume::mount(&dir.path().join("node1/data"));
    let port = free_port_range(2).expect("ports").to_string();
    let data = dir.path().to_str().expect("text");
    let mut child = Process::up(&[
        "--data",
        data,
        "--port",
        &port,
        "--brokers",
        "1",
        "--quiet",
        "--set",
        "log.index.size.max.bytes=65536",
    ]);
    volume.fill();
    create_topics(&format!("127.0.0.1:{port}"), 3);
    let (code, text) = (child.wait().code(), child.stderr());
    assert_eq!(code, Some(1), "{text}");
    assert!(text.contains("node 1 failed and is stopped"), "{text}");
    assert!(text.contains("node1/data"), "the directory must be named: {text}");
}

#[test]
fn a_restarted_node_logs_the_wait_for_its_old_session_once() {
    let _permit = permit::shared();
    // The old session must still be active when the new process registers.
    let builder = cluster().fast_failover().set("broker.session.timeout.ms", 6000);
    let mut cluster = builder.start().expect("a cluster");
    cluster.perform(&Action::kill(2)).expect("killed");
    cluster.perform(&Action::start(2)).expect("started");
    cluster.wait_until_all_live().expect("the node rejoins");
    let output = cluster.output(2);
    let count = |text: &str| output.lines().filter(|line| line.contains(text)).count();
    assert_eq!(count("previous session is still active"), 1, "{output}");
    assert_eq!(count("registered with the controller after retrying"), 1, "{output}");
    assert_eq!(count("registration rejected"), 0, "{output}");
}

/// The command for a standalone node with these log directories.
fn serve(dirs: &str) -> Command {
    let ports = free_ports(2).expect("ports");
    let sets = [
        "process.roles=broker,controller".to_owned(),
        "node.id=1".to_owned(),
        format!("listeners=PLAINTEXT://127.0.0.1:{},CONTROLLER://127.0.0.1:{}", ports[0], ports[1]),
        "controller.listener.names=CONTROLLER".to_owned(),
        format!("controller.quorum.voters=1@127.0.0.1:{}", ports[1]),
        "listener.security.protocol.map=PLAINTEXT:PLAINTEXT,CONTROLLER:PLAINTEXT".to_owned(),
        format!("log.dirs={dirs}"),
    ];
    let mut command = Command::new(BINARY);
    command.arg("serve").env("KAFKA_NODE_ID", "1");
    for set in sets {
        command.args(["--set", &set]);
    }
    command
}

fn startup_error(mut command: Command) -> String {
    let Output { status, stderr, .. } = command.output().expect("highwater runs");
    assert_eq!(status.code(), Some(1));
    String::from_utf8_lossy(&stderr).into_owned()
}

fn start(mut command: Command) -> Process {
    let mut node = Process::spawn(&mut command);
    node.wait_for_output("node started");
    node
}

#[test]
fn a_locked_log_directory_is_rejected_by_name() {
    let _permit = permit::shared();
    let dir = tempfile::tempdir().expect("a directory");
    let data = dir.path().join("data").display().to_string();
    let _first = start(serve(&data));
    let text = startup_error(serve(&data));
    assert!(text.contains(&data) && text.contains("in use by another process"), "{text}");
    // An additional unlocked directory does not help.
    let other = dir.path().join("other").display().to_string();
    let text = startup_error(serve(&format!("{other},{data}")));
    assert!(text.contains(&data) && text.contains("in use by another process"), "{text}");
}

/// Checks that a node with both directories starts, and logs that the bad one is offline.
fn starts_without(bad: &str, good: &str) {
    let text = start(serve(&format!("{good},{bad}"))).stderr();
    assert!(text.contains("log directory is offline") && text.contains(bad), "{text}");
}

#[test]
fn an_unopenable_log_directory_goes_offline_or_prevents_startup() {
    let _permit = permit::shared();
    let dir = tempfile::tempdir().expect("a directory");
    let file = dir.path().join("file");
    std::fs::write(&file, "not a directory").expect("a file");
    let bad = file.join("data").display().to_string();
    let good = dir.path().join("good").display().to_string();
    let text = startup_error(serve(&bad));
    assert!(text.contains(&bad), "{text}");
    starts_without(&bad, &good);
}

#[test]
#[ignore = "needs the privilege to mount a tmpfs"]
fn a_read_only_log_directory_goes_offline_or_prevents_startup() {
    let _permit = permit::shared();
    let dir = tempfile::tempdir().expect("a directory");
    let volume = Volume::mount(&dir.path().join("volume"));
    let bad = dir.path().join("volume/data").display().to_string();
    let good = dir.path().join("good").display().to_string();
    volume.make_read_only();
    let text = startup_error(serve(&bad));
    assert!(text.contains(&bad), "{text}");
    let text = startup_error(serve(&format!("{bad},{good}")));
    assert!(text.contains(&bad), "the metadata directory is required: {text}");
    starts_without(&bad, &good);
}

#[test]
fn start_reports_why_a_node_did_not_start() -> anyhow::Result<()> {
    let _permit = permit::shared();
    for builder in [cluster(), cluster().in_one_process()] {
        let mut cluster = builder.brokers(1).start()?;
        cluster.perform(&Action::stop(1))?;
        let assert_fails = |cluster: &mut testkit::real::Cluster, cause: &str| {
            let error = cluster.perform(&Action::start(1)).expect_err("the node exits").message;
            assert!(error.starts_with("node 1 did not start") && error.contains(cause), "{error}");
            assert!(!error.contains("node started"), "an earlier run is quoted: {error}");
        };
        let taken = std::net::TcpListener::bind(cluster.address(1))?;
        assert_fails(&mut cluster, "already in use");
        drop(taken);

        let path = cluster.data_dir(1).join("meta.properties");
        let intact = std::fs::read_to_string(&path)?;
        std::fs::write(&path, intact.replace("node.id=1", "node.id=7"))?;
        assert_fails(&mut cluster, "belongs to node 7");
        std::fs::write(&path, intact)?;

        assert_eq!(cluster.perform(&Action::start(1))?.summary, "node 1 is running");
        cluster.wait_until_all_live()?;
    }
    Ok(())
}

#[test]
fn up_after_a_crash_reports_that_it_waits_for_the_previous_session() {
    let _permit = permit::shared();
    let dir = tempfile::tempdir().expect("a directory");
    let port = free_port_range(2).expect("ports").to_string();
    let data = dir.path().to_str().expect("text");
    let arguments = ["--data", data, "--port", &port, "--brokers", "1"];
    Process::up(&arguments).stop(Signal::KILL);
    let mut command = Command::new(BINARY);
    command.arg("up").args(arguments).args(["--set", "broker.session.timeout.ms=600000"]);
    let mut up = Process::spawn(&mut command);
    up.wait_for_output("waiting for node 1 at");
    let output = up.output();
    let line = output.lines().find(|line| line.contains("waiting for node 1 at"));
    assert!(line.is_some_and(|line| line.contains("previous session")), "{output}");
    assert!(!output.contains("did not respond"), "{output}");
}

#[test]
fn a_client_on_the_controller_port_of_up_fails_at_once_and_is_logged() {
    let _permit = permit::shared();
    let port = free_port_range(2).expect("ports");
    let mut up = Process::up(&["--port", &port.to_string(), "--brokers", "1"]);
    let controller = format!("127.0.0.1:{}", port + 1);
    for command in [&["topics", "--list"][..], &["health"]] {
        let output = highwater(&[command, &["--bootstrap-server", &controller]].concat());
        let error = text(&output.stderr);
        assert!(error.contains("is a controller listener") && !error.contains("timed"), "{error}");
    }
    let both = format!("{controller},127.0.0.1:{port}");
    assert!(highwater(&["topics", "--list", "--bootstrap-server", &both]).status.success());
    up.wait_for_output("--bootstrap-controller is not supported");
}
