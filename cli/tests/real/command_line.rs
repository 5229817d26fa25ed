//! `highwater up`, `serve` and `health`: output, argument validation, shutdown and persistence.

mod hangup;

use std::process::{Command, Output};

use rustix::process::Signal;
use testkit::real::free_port_range;

use crate::support::process::Process;
use crate::support::topics::{connect_to_leader, produce};
use crate::support::{BINARY, permit, wait_for};

#[test]
fn up_prints_ready_keeps_its_data_and_stops_on_ctrl_c() {
    let _permit = permit::shared();
    let dir = tempfile::tempdir().expect("a directory");
    let data = dir.path().to_str().expect("text");
    let port = free_port_range(6).expect("ports").to_string();
    let child = Process::up(&["--data", data, "--port", &port, "--quiet"]);
    let address = format!("127.0.0.1:{port}");
    let expected = format!("ready bootstrap={address}");
    assert!(child.stdout().starts_with(&expected), "{}", child.stdout());
    let (_, mut writer) = connect_to_leader(&address, "kept");
    assert_eq!(produce(&mut writer, "kept", 0, &[b"before"]), 0);
    child.interrupt();
    let child = Process::up(&["--data", data, "--port", &port, "--quiet"]);
    let (_, mut reader) = connect_to_leader(&address, "kept");
    let records = reader.read_all("kept", 0, 0).expect("records");
    assert_eq!(records[0].value.as_deref(), Some(&b"before"[..]));
    child.interrupt();
    // With two of its brokers missing, some partitions of this cluster would have no leader.
    let printed = rejected(&["--data", data, "--port", &port, "--brokers", "1"]);
    assert!(printed.contains("--brokers 3 --controllers 0"), "{printed}");
}

/// Runs an `up` that must fail to start, and returns its stderr.
fn rejected(arguments: &[&str]) -> String {
    let output = Command::new(BINARY).arg("up").args(arguments).output().expect("highwater runs");
    assert!(!output.status.success(), "it started with {arguments:?}");
    String::from_utf8_lossy(&output.stderr).into_owned()
}

#[test]
fn a_busy_port_and_an_unknown_config_are_reported_before_nodes_start() {
    let port = free_port_range(6).expect("ports");
    let taken = std::net::TcpListener::bind(("127.0.0.1", port + 2)).expect("a port");
    for mode in ["--quiet", "--processes"] {
        let printed = rejected(&["--port", &port.to_string(), "--set", "no.such.key=1", mode]);
        let address = format!("127.0.0.1:{}", port + 2);
        assert!(printed.contains(&address) && printed.contains("--port"), "{printed}");
        assert_eq!(printed.matches("no.such.key").count(), 1, "once for all nodes: {printed}");
    }
    drop(taken);
    let printed =
        rejected(&["--port", &port.to_string(), "--processes", "--set", "num.partitions=0"]);
    assert!(printed.contains("num.partitions"), "{printed}");
    assert!(!printed.contains("output"), "the parent must report it: {printed}");
}

#[test]
fn invalid_up_options_are_rejected_by_name() {
    let cases: &[(&[&str], &[&str])] = &[
        (&["--set", "node.id=7"], &["node.id", "generates this key for each node"]),
        (&["--set", "log.dirs=/tmp"], &["log.dirs", "generates this key for each node"]),
        (&["--metrics-port", "9092"], &["--metrics-port 9092", "9092 to 9097"]),
        (&["--racks", "a,,b"], &["--racks", "empty"]),
        (&["--port", "65536"], &["--port", "0..=65535"]),
        (&["--preset", "quick"], &["\"quick\"", "the only preset is fast"]),
        (&["--port", "65533"], &["--port 65533", "6 ports", "above 65535"]),
    ];
    for (arguments, words) in cases {
        let printed = rejected(arguments);
        for word in *words {
            assert!(printed.contains(word), "{arguments:?}: {printed}");
        }
    }
}

#[test]
fn health_requires_a_port_in_every_address() {
    for bootstrap in ["localhost", "127.0.0.1:1,127.0.0.1", "", "a:b"] {
        let output = Command::new(BINARY).args(["health", "--bootstrap", bootstrap]).output();
        let output = output.expect("highwater runs");
        let printed = String::from_utf8_lossy(&output.stderr);
        assert!(!output.status.success() && printed.contains("expected HOST:PORT"), "{printed}");
    }
}

/// Starts `up --processes` with three nodes, and returns their process ids too.
fn up_processes(arguments: &[&str]) -> (Process, Vec<i32>) {
    let port = free_port_range(6).expect("ports").to_string();
    let child = Process::up(&[&["--port", &port, "--processes"], arguments].concat());
    let stdout = child.stdout();
    let before_ready = stdout.lines().take_while(|line| !line.starts_with("ready "));
    let nodes: Vec<&str> = before_ready.filter(|line| line.starts_with("node ")).collect();
    assert_eq!(nodes.len(), 3, "{stdout}");
    let pid = |line: &str| line.split(' ').nth(3).and_then(|pid| pid.parse().ok());
    let pids = nodes.iter().map(|line| pid(line).expect("a pid")).collect();
    (child, pids)
}

#[test]
#[cfg_attr(not(target_os = "linux"), ignore = "needs /proc")]
fn child_processes_are_listed_before_ready_and_exit_with_their_parent() {
    let _permit = permit::shared();
    let (child, pids) = up_processes(&[]);
    child.interrupt();
    for pid in pids {
        let alive = std::path::Path::new(&format!("/proc/{pid}/stat")).exists();
        assert!(!alive, "process {pid} still runs");
    }
}

/// An orphan that has exited may remain a zombie until it is reaped.
fn runs(pid: i32) -> bool {
    let stat = std::fs::read_to_string(format!("/proc/{pid}/stat")).unwrap_or_default();
    stat.rsplit_once(") ").is_some_and(|(_, state)| !state.starts_with('Z'))
}

fn wait_for_exit(pids: &[i32]) {
    wait_for(&format!("{pids:?} to exit"), || !pids.iter().any(|pid| runs(*pid)));
}

#[test]
#[cfg_attr(not(target_os = "linux"), ignore = "needs /proc")]
fn processes_stop_cleanly_when_their_parent_is_killed() {
    let _permit = permit::shared();
    let dir = tempfile::tempdir().expect("a directory");
    let (mut child, pids) = up_processes(&["--data", dir.path().to_str().expect("text")]);
    assert!(pids.iter().all(|pid| runs(*pid)));
    child.stop(Signal::KILL);
    wait_for_exit(&pids);
    for node in 1..=3 {
        let output = dir.path().join(format!("node{node}/output"));
        let output = std::fs::read_to_string(output).expect("an output");
        assert!(output.contains("standard input closed"), "{output}");
        assert!(output.trim_end().ends_with(&format!("stopped id={node}")), "{output}");
    }
}

#[test]
#[cfg_attr(not(target_os = "linux"), ignore = "needs /proc")]
fn a_frozen_process_exits_when_its_parent_is_killed() {
    let _permit = permit::shared();
    let dir = tempfile::tempdir().expect("a directory");
    let control = free_port_range(1).expect("a port").to_string();
    let (mut child, pids) =
        up_processes(&["--control", &control, "--data", dir.path().to_str().expect("text")]);
    let frozen =
        Command::new(BINARY).args(["fault", "freeze", "1", "--control", &control]).output();
    child.stop(Signal::KILL);
    assert!(frozen.expect("it runs").status.success());
    wait_for_exit(&pids);
}

#[test]
fn dedicated_controllers_serve_a_single_broker() {
    let _permit = permit::shared();
    let port = free_port_range(8).expect("ports").to_string();
    let child = Process::up(&["--port", &port, "--brokers", "1", "--controllers", "3", "--quiet"]);
    assert_eq!(child.stdout(), format!("ready bootstrap=127.0.0.1:{port}\n"));
    child.interrupt();
}

fn serve(text: &str, sets: &[&str]) -> Output {
    let dir = tempfile::tempdir().expect("a directory");
    let file = dir.path().join("server.properties");
    std::fs::write(&file, text).expect("a file");
    let mut command = Command::new(BINARY);
    command.arg("serve").arg(&file);
    for set in sets {
        command.args(["--set", set]);
    }
    command.output().expect("highwater runs")
}

#[test]
fn invalid_configs_prevent_startup_and_are_reported_with_their_values() {
    let output = serve(
        "process.roles=broker,controller\nnode.id=1\nlisteners=PLAINTEXT://:0,CONTROLLER://:0\n\
         controller.listener.names=CONTROLLER\ncontroller.quorum.voters=1@localhost:1\n\
         listener.security.protocol.map=PLAINTEXT:PLAINTEXT,CONTROLLER:PLAINTEXT\n\
         num.partitions=0\n",
        &["log.segment.bytes=many"],
    );
    let text = String::from_utf8_lossy(&output.stderr);
    assert!(!output.status.success());
    assert!(text.contains("num.partitions") && text.contains('0'), "{text}");
    assert!(text.contains("log.segment.bytes") && text.contains("many"), "{text}");
}

#[test]
fn a_malformed_properties_file_is_reported_with_its_line() {
    let output = serve("node.id=1\nbroker.rack=\\u00zz\n", &[]);
    let text = String::from_utf8_lossy(&output.stderr);
    assert!(text.contains("server.properties: line 2"), "{text}");
}

#[test]
fn the_log_directory_of_another_node_is_rejected() {
    let dir = tempfile::tempdir().expect("a directory");
    std::fs::write(
        dir.path().join("meta.properties"),
        "version=1\ncluster.id=AAAAAAAAAAAAAAAAAAAAAA\nnode.id=7\n",
    )
    .expect("a file");
    let output = serve(
        "process.roles=broker,controller\nnode.id=1\nlisteners=PLAINTEXT://127.0.0.1:0,CONTROLLER://127.0.0.1:0\n\
         controller.listener.names=CONTROLLER\ncontroller.quorum.voters=1@localhost:1\n\
         listener.security.protocol.map=PLAINTEXT:PLAINTEXT,CONTROLLER:PLAINTEXT\n",
        &[&format!("log.dirs={}", dir.path().display())],
    );
    let text = String::from_utf8_lossy(&output.stderr);
    assert!(!output.status.success());
    assert!(text.contains("belongs to node 7, this is node 1"), "{text}");
}
