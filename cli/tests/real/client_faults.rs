//! Client faults on real nodes: across processes, under TLS, with librdkafka, and through HTTP and
//! the command line.

use std::io::{Error, ErrorKind};
use std::process::{Command, Stdio};
use std::time::{Duration, Instant};

use anyhow::Result;
use protocol::messages::{ApiVersionsRequest, FetchRequest};
use protocol::{ApiKey, ErrorCode};
use serde_json::{Value, json};
use testkit::client::{Client, batch_of, fetch_request, metadata_request, produce_request};
use testkit::model::{Action, ClientFault, Condition};
use testkit::real::Cluster;
use testkit::real::control::ControlClient;

use crate::support::certificates::Certificates;
use crate::support::clients::kcat;
use crate::support::model::{inject, log_on};
use crate::support::process::{Process, highwater, stdout_of, text};
use crate::support::topics::{connect_to_leader, produce};
use crate::support::{BINARY, Presets, TIMEOUT, cluster, env_var, permit, retry, wait_for};

const TOPIC: &str = "orders";
const NOT_ENOUGH_REPLICAS: i16 = ErrorCode::NotEnoughReplicas.code();

fn write(client: &mut Client) -> Result<i16> {
    Ok(client.produce(TOPIC, 0, -1, batch_of(&[b"record"])?, TIMEOUT)?.error_code)
}

fn add(cluster: &mut Cluster, fault: ClientFault) -> u64 {
    inject(cluster, &Action::ClientFault(fault))
}

fn hits(cluster: &Cluster, id: u64) -> u64 {
    cluster.client_fault(id).expect("an active fault").hits
}

#[test]
fn counts_are_exact_across_processes_and_restarts_and_under_tls() -> Result<()> {
    let _permit = permit::shared();
    let files = Certificates::generate();
    let encryption = files.encryption("none");
    let tls = encryption.for_clients()?;
    let mut cluster = cluster().fast_failover().with_faults(true).encrypted(encryption).start()?;
    cluster.perform(&Action::create_topic(TOPIC, &[&[1, 2, 3]], &[]))?;
    let addresses: Vec<String> = cluster.ssl_bootstrap().split(',').map(str::to_owned).collect();
    let connect = |node: usize| Client::connect_over(&addresses[node - 1], TIMEOUT, Some(&tls));

    let fault = ClientFault::error("LEADER_NOT_AVAILABLE").api("Metadata").skip(10).count(25);
    let id = add(&mut cluster, fault);
    let failures = |node| -> Result<usize> {
        let mut client = connect(node)?;
        (0..20).map(|_| Ok(usize::from(client.metadata()?.topics[0].error_code != 0))).sum()
    };
    let failed: Result<usize> = std::thread::scope(|scope| {
        let threads = [1, 2, 3].map(|node| scope.spawn(move || failures(node)));
        threads.into_iter().map(|thread| thread.join().expect("no panic")).sum()
    });
    assert_eq!((failed?, hits(&cluster, id)), (25, 25));

    let stale = add(&mut cluster, ClientFault::stale_metadata());
    let fault = ClientFault::error("NOT_ENOUGH_REPLICAS").topic(TOPIC).api("Produce").count(3);
    let id = add(&mut cluster, fault);
    assert_eq!((write(&mut connect(1)?)?, hits(&cluster, id)), (NOT_ENOUGH_REPLICAS, 1));
    cluster.perform(&Action::stop(1))?;
    let leader = cluster.wait(Condition::on(TOPIC, 0).not_leader(1))?.node.expect("a leader");
    let mut client = connect(leader as usize)?;
    assert_eq!((write(&mut client)?, hits(&cluster, id)), (NOT_ENOUGH_REPLICAS, 2));
    cluster.perform(&Action::start(1))?;
    let mut restarted = retry("node 1 to listen", || connect(1));
    assert_eq!((write(&mut restarted)?, hits(&cluster, id)), (NOT_ENOUGH_REPLICAS, 3));
    assert_eq!(restarted.metadata()?.topics[0].partitions[0].leader_id, 1);
    cluster.perform(&Action::release(stale))?;
    assert_ne!(restarted.metadata()?.topics[0].partitions[0].leader_id, 1);

    // Followers still fetch, or this write could not be committed.
    let fetches = add(&mut cluster, ClientFault::black_hole().api("Fetch"));
    cluster.wait(Condition::on(TOPIC, 0).isr(&[1, 2, 3]))?;
    assert_eq!(produce(&mut client, TOPIC, 0, &[b"first"]), 0);
    assert_eq!((hits(&cluster, id), hits(&cluster, fetches)), (3, 0));
    Ok(())
}

#[test]
fn connections_are_muted_held_and_freed_and_sendfile_is_kept() -> Result<()> {
    let _permit = permit::shared();
    let builder = cluster().brokers(1).in_one_process().with_faults(true).with_metrics(true);
    let mut cluster = builder.start()?;
    cluster.perform(&Action::create_topic(TOPIC, &[&[1]], &[]))?;
    let mut client = cluster.client(1)?;

    let time = Duration::from_millis(200);
    add(&mut cluster, ClientFault::throttle(time).count(1));
    let start = Instant::now();
    assert_eq!(client.metadata()?.throttle_time_ms, 200);
    assert_eq!(client.metadata()?.throttle_time_ms, 0);
    assert!(start.elapsed() >= time);

    add(&mut cluster, ClientFault::error("UNSUPPORTED_VERSION").count(1));
    let rejected = client.call(3, ApiVersionsRequest::default())?;
    assert_eq!((rejected.error_code, rejected.api_keys.len()), (35, 1));

    let request = produce_request(TOPIC, 0, 1, batch_of(&[b"held"])?, TIMEOUT);
    let id = add(&mut cluster, ClientFault::black_hole().count(1));
    client.send(12, request.clone().into())?;
    wait_for("the hit", || hits(&cluster, id) == 1);
    let start = Instant::now();
    cluster.perform(&Action::Heal)?;
    assert!(client.is_closed() && start.elapsed() < TIMEOUT);

    // Held requests must not keep a stopped broker and its file locks alive.
    for restart in [Action::stop(1), Action::kill(1)] {
        let id = add(&mut cluster, ClientFault::black_hole().count(1));
        let mut client = cluster.client(1)?;
        client.send(12, request.clone().into())?;
        wait_for("the hit", || hits(&cluster, id) == 1);
        cluster.perform(&restart)?;
        cluster.perform(&Action::start(1))?;
        cluster.wait_until_all_live()?;
    }

    let mut client = cluster.client(1)?;
    assert_eq!(produce(&mut client, TOPIC, 0, &[&[7; 100_000]]), 0);
    let delay = ClientFault::delay(Duration::from_millis(1)).api("Fetch").after().count(1);
    let id = add(&mut cluster, delay);
    for _ in 0..2 {
        assert_eq!(client.read_all(TOPIC, 0, 0)?.len(), 1);
    }
    // This response follows the counting of the last fetch.
    client.call(12, metadata_request(None))?;
    let sent =
        cluster.metrics(1)?.sum("highwater_network_sent_bytes_total", &[("way", "sendfile")]);
    let has_sendfile = cfg!(target_os = "linux") && env_var("HIGHWATER_PORTABLE_IO").is_none();
    assert_eq!((sent >= 200_000.0, hits(&cluster, id)), (has_sendfile, 1), "{sent}");
    Ok(())
}

#[test]
fn a_discarded_request_and_those_behind_it_are_never_applied() -> Result<()> {
    let _permit = permit::shared();
    let mut cluster = cluster().brokers(1).in_one_process().with_faults(true).start()?;
    cluster.perform(&Action::create_topic(TOPIC, &[&[1]], &[]))?;
    let mut end = 0;
    for (fault, is_client_gone, lost, paused, applied) in [
        (ClientFault::pause(), false, true, 0, 0),
        (ClientFault::pause(), true, true, 0, 0),
        (ClientFault::pause().after(), true, true, 1, 1),
        (ClientFault::pause(), false, false, 0, 3),
        (ClientFault::pause().after(), false, false, 1, 3),
    ] {
        let id = add(&mut cluster, fault.api("Produce").count(1));
        let mut client = cluster.client(1)?;
        for _ in 0..3 {
            client.send(12, produce_request(TOPIC, 0, 1, batch_of(&[b"a"])?, TIMEOUT).into())?;
        }
        wait_for("the pause", || hits(&cluster, id) == 1);
        let client = (!is_client_gone).then_some(client);
        let mut other = cluster.client(1)?;
        assert_eq!(other.list_offset(TOPIC, 0, -1)?, (0, end + paused));
        cluster.perform(&Action::from_json(json!({"release": {"id": id, "lost": lost}}))?)?;
        if let Some(mut client) = client {
            assert_eq!((0..3).all(|_| client.read_frame().is_ok()), !lost);
        }
        assert_eq!(produce(&mut other, TOPIC, 0, &[b"b"]), end + applied);
        end += applied + 1;
    }
    cluster.perform(&Action::stop(1))?;
    assert_eq!(log_on(&mut cluster, 1, TOPIC)?.len() as i64, end);
    Ok(())
}

fn is_reset<T>(result: Result<T>) -> bool {
    let is_reset = |error: &Error| error.kind() == ErrorKind::ConnectionReset;
    result.is_err_and(|error| error.chain().any(|it| it.downcast_ref().is_some_and(is_reset)))
}

#[test]
fn unreachable_and_older_brokers_reset_only_the_connections_of_clients() -> Result<()> {
    let _permit = permit::shared();
    let mut cluster = cluster().brokers(2).in_one_process().with_faults(true).start()?;
    cluster.perform(&Action::create_topic(TOPIC, &[&[1, 2]], &[]))?;
    let (mut idle, mut waiting) = (cluster.client(1)?, cluster.client(1)?);
    let (mut internal, mut elsewhere) = (cluster.client(1)?.internal(), cluster.client(2)?);
    for client in [&mut idle, &mut waiting, &mut internal, &mut elsewhere] {
        client.metadata()?;
    }
    let fetch = FetchRequest { max_wait_ms: 600_000, min_bytes: 1, ..fetch_request(TOPIC, 0, 0) };
    waiting.send(12, fetch.into())?;
    let id = add(&mut cluster, ClientFault::unreachable().node(1));
    assert!(is_reset(idle.read_frame()) && is_reset(waiting.read_frame()));
    assert!(is_reset(cluster.client(1)?.metadata()));
    assert!(hits(&cluster, id) >= 1);
    elsewhere.metadata()?;
    assert_eq!(produce(&mut internal, TOPIC, 0, &[b"replicated"]), 0);
    cluster.wait(Condition::on(TOPIC, 0).isr(&[1, 2]).values(&["replicated"]))?;
    cluster.perform(&Action::Heal)?;

    add(&mut cluster, ClientFault::max_version("Metadata", 9));
    assert!(is_reset(elsewhere.read_frame()));
    let mut client = cluster.client(1)?;
    let versions = client.call(0, ApiVersionsRequest::default())?.api_keys;
    let metadata = versions.iter().find(|it| it.api_key == ApiKey::Metadata.to_i16());
    assert_eq!(metadata.map(|it| it.max_version), Some(9));
    // A later fault does not reset the connection again.
    add(&mut cluster, ClientFault::disconnect().api("Heartbeat"));
    client.call(9, metadata_request(None))?;
    assert!(client.metadata().is_err());
    internal.metadata()?;
    Ok(())
}

#[test]
#[ignore = "needs kcat"]
fn librdkafka_falls_back_to_the_versions_of_an_older_broker() -> Result<()> {
    let _permit = permit::shared();
    let mut cluster = cluster().brokers(1).with_faults(true).start()?;
    cluster.perform(&Action::create_topic(TOPIC, &[&[1]], &[]))?;
    for (api, version) in [("ApiVersions", 2), ("Produce", 4), ("Fetch", 5), ("Metadata", 2)] {
        add(&mut cluster, ClientFault::max_version(api, version));
    }
    let mut command = kcat(&cluster.bootstrap(), &["debug=protocol".into()]);
    let mut producer = Process::spawn(command.args(["-P", "-t", TOPIC]).stdin(Stdio::piped()));
    producer.finish_with_input("old\n");
    let is_sent = |version| producer.stderr().contains(&format!("Sent ProduceRequest (v{version}"));
    assert!(is_sent(3) || is_sent(4), "{}", producer.stderr());
    let mut consumer = kcat(&cluster.bootstrap(), &[]);
    assert_eq!(stdout_of(consumer.args(["-C", "-t", TOPIC, "-o", "beginning", "-eq"])), "old\n");
    Ok(())
}

#[test]
#[ignore = "needs kcat"]
fn librdkafka_retries_injected_errors_and_a_lost_ack_duplicates_without_idempotence() -> Result<()>
{
    let _permit = permit::shared();
    let mut cluster = cluster().brokers(1).with_faults(true).start()?;
    cluster.perform(&Action::create_topic(TOPIC, &[&[1]], &[]))?;
    let faults = [
        ("false", ClientFault::error("NOT_ENOUGH_REPLICAS").count(3), "errors\n"),
        ("false", ClientFault::drop_response().count(1), "twice\n"),
        ("true", ClientFault::drop_response().count(1), "once\n"),
    ];
    for (idempotence, fault, line) in faults {
        let id = add(&mut cluster, fault.clone().api("Produce").topic(TOPIC));
        let mut command =
            kcat(&cluster.bootstrap(), &[format!("enable.idempotence={idempotence}")]);
        // `-E` keeps kcat running when its only connection closes.
        let mut producer = Process::spawn(command.args(["-PE", "-t", TOPIC]).stdin(Stdio::piped()));
        producer.finish_with_input(line);
        assert_eq!(Some(hits(&cluster, id)), fault.count);
    }
    let fault = ClientFault::error("NOT_LEADER_OR_FOLLOWER").api("Fetch").topic(TOPIC).count(2);
    let id = add(&mut cluster, fault);
    let mut consumer = kcat(&cluster.bootstrap(), &[]);
    let read = stdout_of(consumer.args(["-C", "-t", TOPIC, "-o", "beginning", "-e", "-q"]));
    assert_eq!((read.as_str(), hits(&cluster, id)), ("errors\ntwice\ntwice\nonce\n", 2));
    Ok(())
}

#[test]
fn http_and_the_command_line_inject_list_and_remove_client_faults() -> Result<()> {
    let _permit = permit::shared();
    let arguments = ["up", "--brokers", "1", "--port", "0", "--control", "0", "--json"];
    let mut up = Process::spawn(Command::new(BINARY).args(arguments));
    up.wait_for_output("\"bootstrap\"");
    let ready: Value = serde_json::from_str(up.stdout().trim())?;
    let address = |key: &str| ready[key].as_str().expect("an address");
    let control = ControlClient::new(address("control"));
    let run = |line: &str| {
        let words = line.split(' ').chain(["--control", address("control")]);
        let output = highwater(&words.collect::<Vec<_>>());
        (output.status.success(), text(&output.stdout), text(&output.stderr))
    };
    let (_, mut client) = connect_to_leader(address("bootstrap"), TOPIC);
    produce(&mut client, TOPIC, 0, &[b"first"]);

    for body in [
        r#"{"api":"Produce","topic":"orders","action":"error","error":"NOT_ENOUGH_REPLICAS","count":3}"#,
        r#"{"api":"Produce","topic":"orders","action":"drop-response","count":1}"#,
    ] {
        let fault = control.post("/faults/client", &serde_json::from_str(body)?)?;
        assert!(fault["kind"] == "client" && fault["hits"] == 0 && fault["api"] == "Produce");
    }
    for hits in 1..=3 {
        assert_eq!(write(&mut client)?, NOT_ENOUGH_REPLICAS);
        assert_eq!(control.get("/faults/1")?["hits"], hits);
    }
    assert!(write(&mut client).is_err());
    let (_, mut client) = connect_to_leader(address("bootstrap"), TOPIC);
    assert_eq!(client.read_all(TOPIC, 0, 0)?.len(), 2);

    let (_, _, note) = run("fault drop Heartbeat --from 1 --plane control");
    assert!(note.contains("BrokerHeartbeat") && note.contains("fault client"), "{note}");
    assert!(run("fault release 3").1.contains("drop BrokerHeartbeat"));
    let added = run("fault client delay --delay-ms 5 --when after --node leader:orders --skip 9");
    let line = "4: client delay 5 ms on any API, after applying it, node 1, skipping 9, 0 hits\n";
    assert_eq!(added.1, line, "{added:?}");
    let listed = run("fault list").1;
    let first = "1: client error NOT_ENOUGH_REPLICAS on Produce, topic orders, 3 times, 3 hits";
    assert!(listed.starts_with(first) && listed.ends_with(line), "{listed}");
    assert!(run("describe").1.contains(first));
    assert_eq!(run("fault release 4").1, format!("removed fault {line}"));

    for (line, hint) in [
        ("fault hold Produce", "fault client black-hole --api Produce"),
        ("fault drop response:Produce", "fault client drop-response --api Produce"),
        ("fault client blackhole", "did you mean black-hole?"),
        ("fault client disconnect --probability NaN", "at most 1"),
        ("fault client disconnect --node 7", "7"),
    ] {
        let (succeeded, _, error) = run(line);
        assert!(!succeeded && error.contains(hint), "{line}: {error}");
    }
    for (body, hint) in [
        (json!({"action": "disconnect", "api": "Prodcue"}), "did you mean Produce?"),
        (json!({"action": "error", "error": "NOT_ENOUGH_REPLICA"}), "NOT_ENOUGH_REPLICAS?"),
        (json!({"action": "drop_response"}), "did you mean drop-response?"),
        (json!({"action": "disconnect", "topics": ["orders"]}), "topics"),
    ] {
        let error = format!("{:#}", control.post("/faults/client", &body).unwrap_err());
        assert!(error.contains(hint), "{body}: {error}");
    }
    assert_eq!(run("fault heal").1, "faults removed: 2\n");
    assert_eq!(control.get("/faults")?, json!([]));
    up.interrupt();
    Ok(())
}
