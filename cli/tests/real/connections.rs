//! Accepting connections: limits that change at run time, and running out of file descriptors.

use std::time::{Duration, Instant};

use testkit::client::{Client, set_config_request};
use testkit::model::Action;
use testkit::real::Cluster;

use crate::support::{TIMEOUT, cluster, permit, retry, wait_for};

const BROKER_RESOURCE: i8 = 4;
/// How long a connection must get no response to count as waiting.
const WAITING: Duration = Duration::from_millis(300);

fn set(admin: &mut Client, broker: &str, key: &str, value: &str) {
    let response = admin.call(1, set_config_request(BROKER_RESOURCE, broker, key, value));
    assert_eq!(response.expect("a response").responses[0].error_code, 0, "{key}={value}");
}

/// A new connection that was served within `timeout`.
fn served(cluster: &Cluster, timeout: Duration) -> anyhow::Result<Client> {
    let mut client = Client::connect(&cluster.address(1), timeout)?;
    client.metadata()?;
    Ok(client)
}

#[test]
fn dynamic_connection_limits_take_effect_and_survive_a_restart() {
    let _permit = permit::shared();
    let mut cluster = cluster().brokers(1).start().expect("a node");
    let mut admin = served(&cluster, TIMEOUT).expect("a client");

    set(&mut admin, "", "max.connections.per.ip", "1");
    wait_for("the per-IP limit", || served(&cluster, TIMEOUT).is_err());
    set(&mut admin, "1", "max.connections.per.ip.overrides", "localhost:100");
    let mut idle = retry("the override", || served(&cluster, TIMEOUT));

    // Lowering the total closes the connection that has been idle longest.
    std::thread::sleep(Duration::from_millis(5));
    set(&mut admin, "1", "max.connections", "1");
    wait_for("the idle connection to close", || idle.is_closed());
    assert!(served(&cluster, WAITING).is_err(), "a second connection must wait");
    set(&mut admin, "1", "max.connections", "100");
    served(&cluster, TIMEOUT).expect("there is room again");

    let listener_total = "listener.name.plaintext.max.connections";
    set(&mut admin, "1", listener_total, "1");
    wait_for("the listener's limit", || served(&cluster, WAITING).is_err());
    set(&mut admin, "1", listener_total, "100");

    set(&mut admin, "", "max.connection.creation.rate", "10");
    wait_for("the rate", || {
        let started = Instant::now();
        (0..20).for_each(|_| drop(served(&cluster, TIMEOUT).expect("delayed, not rejected")));
        started.elapsed() > Duration::from_millis(900)
    });

    set(&mut admin, "1", "max.connections.per.ip.overrides", "127.0.0.1:8");
    cluster.perform(&Action::stop(1)).expect("stopped");
    cluster.perform(&Action::start(1)).expect("started");
    wait_for("the stored limit", || {
        let clients: Vec<_> = (0..9).map(|_| served(&cluster, TIMEOUT)).collect();
        clients[0].is_ok() && clients[8].is_err()
    });
}

/// The user and system CPU time of a process, in hundredths of a second.
#[cfg(target_os = "linux")]
fn cpu_ticks(pid: u32) -> u64 {
    let stat = std::fs::read_to_string(format!("/proc/{pid}/stat")).expect("a process");
    let fields = stat.rsplit_once(") ").expect("a name").1.split(' ');
    fields.skip(11).take(2).map(|ticks| ticks.parse::<u64>().expect("a number")).sum()
}

#[test]
#[cfg(target_os = "linux")]
fn accept_loops_back_off_without_descriptors_and_then_recover() {
    use std::io::Write;
    use std::net::TcpStream;

    use rustix::process::{Pid, Resource, Rlimit, getrlimit, prlimit};
    use testkit::real::free_ports;

    let _permit = permit::shared();
    let metrics = format!("127.0.0.1:{}", free_ports(1).expect("a port")[0]);
    let builder = cluster().brokers(1).set("highwater.metrics.listener", &metrics);
    let cluster = builder.start().expect("a node");
    let pid = cluster.pid(1).expect("a process");
    let limit_descriptors = |limit| {
        let limits = Rlimit { current: Some(limit), ..getrlimit(Resource::Nofile) };
        prlimit(Pid::from_raw(pid as i32), Resource::Nofile, limits).expect("a new limit");
    };

    limit_descriptors(3);
    let mut client = cluster.client(1).expect("queued by the kernel");
    let mut scraper = TcpStream::connect(&metrics).expect("queued by the kernel");
    let failures = || cluster.output(1).matches("cannot accept an HTTP connection").count();
    wait_for("both loops to fail", || {
        failures() > 0 && cluster.output(1).contains("accept failed")
    });
    let before = cpu_ticks(pid);
    std::thread::sleep(Duration::from_secs(2));
    let used = cpu_ticks(pid) - before;
    assert!(used < 40, "{used} ticks of CPU time in two seconds");
    assert!(failures() <= 10, "{} warnings", failures());

    limit_descriptors(1024);
    client.metadata().expect("the waiting client is served");
    scraper.write_all(b"GET /metrics HTTP/1.1\r\nHost: node\r\n\r\n").expect("sent");
    assert!(std::io::read_to_string(scraper).expect("a page").starts_with("HTTP/1.1 200"));
}
