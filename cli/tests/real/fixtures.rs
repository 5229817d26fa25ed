//! `highwater up` as a test fixture: free ports, the JSON line, the preset and the token.

use std::collections::BTreeSet;
use std::net::TcpStream;
use std::path::Path;
use std::process::Command;

use serde_json::{Value, json};
use testkit::client::Client;
use testkit::real::control::ControlClient;

use crate::support::process::{Process, text};
use crate::support::{BINARY, TIMEOUT, permit};

const TOKEN: &str = "HIGHWATER_CONTROL_TOKEN";

fn up(more: &[&str]) -> Command {
    let mut command = Command::new(BINARY);
    command.args(["up", "--port", "0", "--control", "0", "--json"]).args(more);
    command
}

fn ready_line(process: &mut Process) -> Value {
    process.wait_for_output("\"bootstrap\"");
    serde_json::from_str(&process.stdout()).expect("stdout is one JSON value")
}

fn field<'a>(line: &'a Value, key: &str) -> &'a str {
    line[key].as_str().expect(key)
}

#[test]
fn clusters_that_start_together_print_one_line_each_and_end_with_their_stdin() {
    let _permit = permit::heavy();
    let modes: [&[&str]; 4] = [&[], &["--check"], &["--processes"], &["--preset", "fast"]];
    let mut processes =
        modes.map(|mode| Process::spawn(up(mode).args(["--brokers", "1", "--while-stdin"])));
    let lines = processes.each_mut().map(ready_line);
    let mut cluster_ids = BTreeSet::new();
    for line in &lines {
        let mut client = Client::connect(field(line, "bootstrap"), TIMEOUT).unwrap();
        cluster_ids.insert(client.metadata().unwrap().cluster_id);
        let cluster = ControlClient::new(field(line, "control")).get("/cluster").unwrap();
        assert_eq!(cluster["nodes"][0]["state"], "running");
    }
    assert_eq!(cluster_ids.len(), modes.len());
    assert!(lines[2]["pids"]["1"].is_u64() && lines[0]["pids"] == json!({}), "{lines:?}");
    for (process, line) in processes.iter_mut().zip(&lines) {
        process.finish_with_input("");
        assert_eq!(process.stdout().lines().count(), 1, "{}", process.stdout());
        assert!(!Path::new(field(line, "data_dir")).exists());
        assert!(TcpStream::connect(field(line, "bootstrap")).is_err());
    }
}

#[test]
fn the_preset_adds_a_controller_and_yields_to_other_options() {
    let _permit = permit::shared();
    let options = ["--set", "broker.session.timeout.ms=5000", "--preset", "fast", "--processes"];
    for (more, nodes) in [(&[][..], &["1", "3000"][..]), (&["--controllers", "0"][..], &["1"][..])]
    {
        let mut process = Process::spawn(up(&options).args(["--brokers", "1"]).args(more));
        let line = ready_line(&mut process);
        assert_eq!(line["pids"].as_object().unwrap().keys().collect::<Vec<_>>(), nodes);
        let file = Path::new(field(&line, "data_dir")).join("node1/server.properties");
        let properties = std::fs::read_to_string(file).unwrap();
        for setting in ["broker.session.timeout.ms=5000", "group.initial.rebalance.delay.ms=0"] {
            assert!(properties.lines().any(|line| line == setting), "{properties}");
        }
        assert_eq!(process.stderr(), "", "the preset causes no configuration warning");
        process.interrupt();
    }
}

#[test]
fn the_line_has_the_warnings_and_a_url_that_reaches_the_control_api() {
    let _permit = permit::shared();
    let mut process =
        Process::spawn(&mut up(&["--brokers", "1", "--lab", "--set", "num.partition=3"]));
    let line = ready_line(&mut process);
    assert_eq!(
        line["warnings"],
        json!(["configuration num.partition is not known and is ignored"])
    );
    ControlClient::new(field(&line, "lab")).get("/cluster").unwrap();
    process.interrupt();
}

#[test]
fn a_token_protects_every_route_and_is_never_printed() {
    let _permit = permit::shared();
    let mut process =
        Process::spawn(up(&["--brokers", "1"]).env(TOKEN, "s3cret").env("RUST_LOG", "debug"));
    let line = ready_line(&mut process);
    let control = field(&line, "control");
    let request = |target: &str, headers: &str| {
        let request = format!("{target} HTTP/1.1\r\nHost: x\r\n{headers}\r\n");
        testkit::metrics::http(control, &request).unwrap()
    };
    for target in ["GET /cluster", "GET /openapi.json", "DELETE /faults", "PUT /unknown"] {
        for headers in ["", "Authorization: Bearer s3cres\r\n"] {
            let response = request(target, headers);
            assert_eq!((response.status, &*response.headers["www-authenticate"]), (401, "Bearer"));
        }
    }
    let authorized = "Authorization: Bearer s3cret\r\n";
    assert_eq!(request("GET /faults", &format!("{authorized}Origin: null\r\n")).status, 403);
    assert_eq!(request("POST /faults/heal", authorized).status, 415);

    let client = ControlClient::new(control).with_token("s3cret".parse().unwrap());
    let document = client.get("/openapi.json").unwrap();
    assert_eq!(document["components"]["securitySchemes"]["token"]["scheme"], "bearer");
    assert!(!format!("{client:?}").contains("s3cret"));

    let file = tempfile::NamedTempFile::new().unwrap();
    std::fs::write(file.path(), "s3cret\n").unwrap();
    for arguments in [&["describe"][..], &["fault", "list"][..]] {
        let mut command = Command::new(BINARY);
        let rejected = command.args(arguments).args(["--control", control]).output().unwrap();
        assert!(!rejected.status.success() && text(&rejected.stderr).contains(TOKEN));
        let accepted = command.env("HIGHWATER_CONTROL_TOKEN_FILE", file.path()).output().unwrap();
        assert!(accepted.status.success(), "{accepted:?}");
    }
    assert!(!process.output().contains("s3cret"));
    process.interrupt();
}

#[test]
fn an_empty_token_is_an_error_instead_of_no_token() {
    let output = up(&["--while-stdin"]).env(TOKEN, "").output().unwrap();
    assert!(!output.status.success() && output.stdout.is_empty(), "{output:?}");
    assert!(text(&output.stderr).contains("HIGHWATER_CONTROL_TOKEN: the token is empty"));
}
