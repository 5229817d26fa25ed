//! Setups that were written for ZooKeeper, as processes with the images' variables.

mod acls;
mod brokers;
mod mock;
mod real_server;
mod stand_in;
mod zoo_cfg;

use std::fs;
use std::process::Command;

use broker::config::HostAndPort;
use tempfile::TempDir;
use testkit::client::Client;
use testkit::real::free_port_range;

use crate::support::process::Process;
use crate::support::{BINARY, TIMEOUT, load, retry};

/// Up to three servers and three brokers, each numbered from 0, in one temporary directory.
struct Setup {
    dir: TempDir,
    first_port: u16,
}

impl Setup {
    fn new() -> Setup {
        Setup { dir: tempfile::tempdir().unwrap(), first_port: free_port_range(9).unwrap() }
    }

    fn server(&self, number: u16) -> HostAndPort {
        HostAndPort { host: "127.0.0.1".to_owned(), port: self.first_port + number }
    }

    fn quorum_port(&self, number: u16) -> u16 {
        self.first_port + 3 + number
    }

    fn broker_address(&self, number: u16) -> String {
        format!("127.0.0.1:{}", self.first_port + 6 + number)
    }

    /// Runs `highwater` with `variables`, which are `NAME=VALUE` words, and no others.
    fn command(&self, arguments: &str, variables: &str) -> Command {
        let variables = variables.split_whitespace().map(|word| word.split_once('=').unwrap());
        let mut command = Command::new(BINARY);
        command.args(arguments.split(' ')).current_dir(&self.dir).env_clear().envs(variables);
        command
    }

    /// Starts a stand-in with the variables of Confluent's image, and short timeouts.
    fn stand_in(&self, number: u16, extra: &str) -> Process {
        let variables = format!(
            "ZOOKEEPER_CLIENT_PORT={} ZOOKEEPER_DATA_DIR=zk{number} KAFKA_OPTS=-Dx=y {extra}",
            self.server(number).port
        );
        Process::spawn(self.command("serve --container", &variables).args(load::timeout_options()))
    }

    /// Starts a broker that connects to server 0, unless `extra` names others.
    fn broker(&self, number: u16, extra: &str) -> Process {
        let variables = format!(
            "KAFKA_ZOOKEEPER_CONNECT={} KAFKA_LISTENERS=PLAINTEXT://{} KAFKA_LOG_DIRS=data{number} \
             KAFKA_BROKER_HEARTBEAT_INTERVAL_MS=200 {extra}",
            self.server(0),
            self.broker_address(number)
        );
        Process::spawn(&mut self.command("serve --container", &variables))
    }

    fn running_broker(&self, number: u16, extra: &str) -> Process {
        let mut broker = self.broker(number, extra);
        broker.wait_for_output("] started (kafka.server.KafkaServer)");
        broker
    }

    fn client(&self, number: u16) -> Client {
        retry("a connection", || Client::connect(&self.broker_address(number), TIMEOUT))
    }

    /// Waits until broker `number` lists exactly the `expected` broker ids.
    #[track_caller]
    fn wait_for_brokers(&self, number: u16, expected: &[i32]) {
        retry("the broker ids", || {
            let brokers = self.client(number).metadata()?.brokers;
            let mut ids: Vec<i32> = brokers.iter().map(|broker| broker.node_id).collect();
            ids.sort_unstable();
            anyhow::ensure!(ids == expected, "{ids:?}");
            Ok(())
        });
    }

    fn wipe(&self, dir: &str) {
        fs::remove_dir_all(self.dir.path().join(dir)).unwrap();
    }
}

/// Checks that the process fails with `cause`, and returns its output.
#[track_caller]
fn expect_failure(mut process: Process, cause: &str) -> String {
    let (status, output) = (process.wait(), process.output());
    assert!(status.code() == Some(1) && output.contains(cause), "{status}: {output}");
    output
}
