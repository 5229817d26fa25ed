//! `up --bind` and `--advertise`: a whole cluster behind mapped ports.

use std::process::Command;

use serde_json::{Value, json};
use testkit::client::Client;
use testkit::real::control::ControlClient;
use testkit::real::free_port_range;

use crate::support::process::Process;
use crate::support::{BINARY, TIMEOUT, permit};

#[test]
fn clients_get_the_addresses_from_the_file_and_replication_does_not_use_them() {
    let _permit = permit::shared();
    let directory = tempfile::tempdir().unwrap();
    let (file, port) = (directory.path().join("addresses"), free_port_range(12).unwrap());
    let mut command = Command::new(BINARY);
    command.args(["up", "--brokers", "2", "--control", "0", "--json", "--metrics-port", "0"]);
    command.args(["--port", &port.to_string(), "--advertise-file"]).arg(&file);
    let mut up = Process::spawn(&mut command);
    std::fs::write(&file, "\u{feff}a.invalid:1,\r\nb.invalid:2\r\n").unwrap();
    up.wait_for_output("\"bootstrap\"");
    let line: Value = serde_json::from_str(&up.stdout()).unwrap();
    assert_eq!(line["bootstrap"], "a.invalid:1,b.invalid:2");

    let mut client = Client::connect(&format!("127.0.0.1:{port}"), TIMEOUT).unwrap();
    let brokers = client.metadata().unwrap().brokers;
    let mut brokers: Vec<_> = brokers.iter().map(|it| format!("{}:{}", it.host, it.port)).collect();
    brokers.sort();
    assert_eq!(brokers, ["a.invalid:1", "b.invalid:2"]);

    let control = ControlClient::new(line["control"].as_str().unwrap());
    for action in [
        json!({"create-topic": {"topic": "t", "replicas": [[1, 2]]}}),
        json!({"produce": {"topic": "t", "values": ["a"]}}),
        json!({"expect": {"topic": "t", "isr": [1, 2], "high_watermark": 1}}),
    ] {
        control.post("/actions", &action).unwrap();
    }
    up.interrupt();
}
