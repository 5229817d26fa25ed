//! Accept loops wait instead of spinning while the process has no file descriptor left.

use std::net::TcpStream;
use std::process::Command;
use std::time::{Duration, Instant};

use testkit::model::Action;
use testkit::real::free_port_range;

use crate::support::process::Process;
use crate::support::{BINARY, TIMEOUT, cluster, permit, wait_for};

const LIMIT: &str = "ulimit -n 128; exec \"$0\" \"$@\"";

/// More connections than the process can accept. The rest wait in the listen backlog.
fn exhaust(address: &str) -> Vec<TcpStream> {
    (0..160).map(|_| TcpStream::connect(address).expect("queued by the kernel")).collect()
}

/// Asserts that a process uses under a quarter of a core. A spinning loop takes all that it gets.
fn assert_idle(pid: &str) {
    let cpu_ticks = || -> u64 {
        let stat = std::fs::read_to_string(format!("/proc/{pid}/stat")).expect("a process");
        let fields = stat.rsplit_once(") ").expect("a name").1.split(' ');
        fields.skip(11).take(2).map(|ticks| ticks.parse::<u64>().expect("a number")).sum()
    };
    let before = cpu_ticks();
    std::thread::sleep(Duration::from_secs(2));
    let used = cpu_ticks() - before;
    assert!(used < rustix::param::clock_ticks_per_second() / 2, "{used} clock ticks in 2 s");
}

#[test]
#[cfg_attr(not(target_os = "linux"), ignore = "needs /proc")]
fn controller_backs_off_and_accepts_again() {
    let _permit = permit::shared();
    let mut cluster = cluster().brokers(1).under(&["sh", "-c", LIMIT]).start().expect("a node");
    let address = format!("127.0.0.1:{}", cluster.controller_port(1));
    let connections = exhaust(&address);
    assert_idle(&cluster.pid(1).expect("a process").to_string());
    wait_for("the warning", || cluster.output(1).contains("controller cannot accept connections"));
    drop(connections);
    assert_accepts(&address);
    cluster.perform(&Action::create_topic("after", &[&[1]], &[])).expect("a topic");
}

/// Only a connection that has been accepted is closed for sending something other than HTTP/2.
fn assert_accepts(address: &str) {
    let mut client = testkit::client::Client::connect(address, TIMEOUT).unwrap();
    client.send_raw(&[b"this is not the HTTP/2 connection preface"]).expect("sent");
    let start = Instant::now();
    assert!(client.is_closed() && start.elapsed() < TIMEOUT, "the connection was not accepted");
}

#[test]
#[cfg_attr(not(target_os = "linux"), ignore = "needs /proc")]
fn fault_proxy_backs_off() {
    let _permit = permit::shared();
    let dir = tempfile::tempdir().expect("a directory");
    let port = free_port_range(7).expect("ports");
    let mut command = Command::new("sh");
    command.args(["-c", &format!("echo pid $$; {LIMIT}"), BINARY, "up", "--processes"]);
    command.args(["--brokers=2", "--metrics-port=0", &format!("--port={port}")]);
    command.arg(format!("--control=127.0.0.1:{}", port + 6)).arg("--data").arg(dir.path());
    let mut up = Process::spawn(&mut command);
    up.wait_for_output("ready bootstrap=");
    let properties = std::fs::read_to_string(dir.path().join("node1/server.properties")).unwrap();
    let proxied = properties.split_once(",2@").and_then(|(_, rest)| rest.lines().next());
    let connections = exhaust(proxied.expect("the address of voter 2"));
    up.wait_for_output("fault proxy cannot accept connections");
    let stdout = up.stdout();
    assert_idle(stdout.lines().find_map(|line| line.strip_prefix("pid ")).expect("a pid"));
    drop(connections);
}
