//! TLS between clients, brokers and controllers: failover, client authentication and certificate
//! reloading.

use std::path::Path;
use std::process::{Command, Stdio};
use std::time::{Duration, Instant};

use testkit::client::{Client, set_config_request};
use testkit::model::{Action, Condition};
use testkit::real::Cluster;

use crate::support::certificates::Certificates;
use crate::support::clients::{run_client, script};
use crate::support::model::{equal_logs, leader_of};
use crate::support::topics::produce;
use crate::support::{BINARY, Presets, TIMEOUT, cluster, kafka, permit};

fn start(files: &Certificates) -> Cluster {
    let builder = cluster().fast_failover().encrypted(files.encryption("required"));
    builder.set("default.replication.factor", 3).start().expect("a cluster")
}

/// Consumes `count` records with Kafka's Java client over mutual TLS.
fn console_reads(files: &Certificates, cluster: &Cluster, topic: &str, count: usize) {
    let mut command = kafka::tool(kafka::CONSOLE_CONSUMER, &cluster.ssl_bootstrap());
    command.args(["--topic", topic, "--from-beginning", "--timeout-ms", "60000"]);
    command.args(["--max-messages", &count.to_string()]);
    for property in [
        "security.protocol=SSL".to_owned(),
        "ssl.truststore.type=PEM".to_owned(),
        format!("ssl.truststore.location={}", files.text("ours.pem")),
        "ssl.keystore.type=PEM".to_owned(),
        format!("ssl.keystore.location={}", files.text("client.pem")),
    ] {
        command.args(["--consumer-property", &property]);
    }
    let output = command.output().expect("runs");
    let out = String::from_utf8_lossy(&output.stdout).into_owned();
    let read = out.lines().filter(|line| line.starts_with("record ")).count();
    assert_eq!(read, count, "{out}\n{}", String::from_utf8_lossy(&output.stderr));
}

#[test]
#[ignore = "needs confluent-kafka"]
fn librdkafka_round_trips_over_mutual_tls() {
    let _permit = permit::shared();
    let files = Certificates::generate();
    let cluster = start(&files);
    let settings = files.settings(Some("client"));
    let settings: Vec<&str> = settings.iter().map(String::as_str).collect();
    run_client(script("round_trip_confluent.py", &cluster.ssl_bootstrap(), &settings));
}

#[test]
fn replication_and_failover_work_over_tls() {
    let _permit = permit::shared();
    let files = Certificates::generate();
    let mut cluster = produce_across_failover(&files);
    assert_eq!(equal_logs(&mut cluster, "ledger").len(), 2);
}

#[test]
#[ignore = "needs Java and Kafka"]
fn live_kafka_consumer_reads_over_mutual_tls_after_a_failover() {
    let _permit = permit::heavy();
    let files = Certificates::generate();
    console_reads(&files, &produce_across_failover(&files), "ledger", 2);
}

/// Produces one record to "ledger" before killing its leader, and one after.
fn produce_across_failover(files: &Certificates) -> Cluster {
    let mut cluster = start(files);

    cluster
        .perform(&Action::create_topic("ledger", &[&[1, 2, 3]], &[("min.insync.replicas", "2")]))
        .expect("a topic");
    let mut written = 0;
    let mut write = |cluster: &mut Cluster| {
        let leader = leader_of(cluster, "ledger", 0).expect("a leader");
        let mut client = cluster.client(leader).expect("a client");
        let value = format!("record {written}");
        assert_eq!(produce(&mut client, "ledger", 0, &[value.as_bytes()]), written);
        written += 1;
    };
    write(&mut cluster);
    let leader = leader_of(&cluster, "ledger", 0).expect("a leader");
    cluster.perform(&Action::kill(leader)).expect("killed");
    cluster.wait(Condition::on("ledger", 0).not_leader(leader)).expect("another leader");
    write(&mut cluster);
    cluster.perform(&Action::start(leader)).expect("started again");
    cluster.wait(Condition::on("ledger", 0).isr(&[1, 2, 3])).expect("all in sync again");
    cluster
}

#[test]
#[ignore = "needs kcat"]
fn a_tls_listener_rejects_untrusted_and_plaintext_clients() {
    let _permit = permit::shared();
    let files = Certificates::generate();
    let cluster = start(&files);
    let listed = |key: Option<&str>| {
        let mut command = Command::new("kcat");
        command.args(["-b", &cluster.ssl_bootstrap(), "-L", "-m", "3"]).stderr(Stdio::null());
        for setting in files.settings(key) {
            command.args(["-X", &setting]);
        }
        command.output().expect("kcat runs").status.success()
    };
    assert!(listed(Some("client")));
    assert!(!listed(Some("stranger")), "signed by an untrusted CA");
    assert!(!listed(None), "without a certificate");
    let address = cluster.ssl_bootstrap();
    let address = address.split(',').next().expect("an address");
    let mut plain = Client::connect(address, TIMEOUT).expect("connected");
    plain.metadata().expect_err("the connection closes without a response");
}

#[test]
fn health_and_check_support_tls_and_explain_handshake_failures() {
    let _permit = permit::shared();
    let files = Certificates::generate();
    let mut cluster = start(&files);
    cluster.perform(&Action::create_topic("ledger", &[&[1, 2, 3]], &[])).expect("a topic");
    let bootstrap = cluster.ssl_bootstrap();
    let first = bootstrap.split(',').next().expect("an address");
    let (ca, client) = (files.text("ours.pem"), files.text("client.pem"));
    let run = |arguments: &[&str]| {
        let output = Command::new(BINARY).args(arguments).output().expect("runs");
        let printed = [output.stdout, output.stderr].concat();
        (output.status.success(), String::from_utf8_lossy(&printed).into_owned())
    };
    let trusted = ["--ca", &ca, "--certificate", &client];
    let (succeeded, printed) =
        run(&[&["health", "--brokers", "3", "--bootstrap", first], &trusted[..]].concat());
    assert!(succeeded && printed.contains("3 live brokers"), "{printed}");
    let check = ["check", "--topic", "ledger", "--seconds", "1", "--bootstrap", &bootstrap];
    let (succeeded, printed) = run(&[&check[..], &trusted].concat());
    assert!(succeeded && printed.contains("no violations found"), "{printed}");
    let (theirs, moved) = (files.text("theirs.pem"), files.text("moved.pem"));
    for (options, why) in [
        (&[][..], "the listener requires TLS"),
        (&["--ca", &ca][..], "ertificate"),
        (&["--ca", &theirs, "--certificate", &client][..], "TLS handshake failed"),
        (&["--ca", &ca, "--certificate", &moved][..], "health"),
        (&["--ca", "/nowhere.pem"][..], "/nowhere.pem"),
        (&["--certificate", &client][..], "--ca"),
    ] {
        let (succeeded, printed) = run(&[&["health", "--bootstrap", first], options].concat());
        assert!(!succeeded && (why == "health" || printed.contains(why)), "{options:?}: {printed}");
    }
}

const BROKER: i8 = 4;

/// Points the key store or trust store of a node's `SSL` listener at a file. Returns the error code
/// and message.
fn set_store(cluster: &Cluster, node: i32, key: &str, path: &Path) -> (i16, String) {
    let key = format!("listener.name.ssl.ssl.{key}.location");
    let request = set_config_request(BROKER, &node.to_string(), &key, &path.to_string_lossy());
    let mut client = cluster.client(node).expect("a client");
    let response = client.call(1, request).expect("a response").responses.remove(0);
    (response.error_code, response.error_message.unwrap_or_default())
}

/// Whether a node's certificate is one that `authority` signed.
fn is_signed_by(files: &Certificates, cluster: &Cluster, node: usize, authority: &str) -> bool {
    let address = cluster.ssl_bootstrap().split(',').nth(node - 1).expect("an address").to_owned();
    let mut command = Command::new("kcat");
    command.args(["-b", &address, "-L", "-m", "5"]).stderr(Stdio::null());
    let authority = format!("ssl.ca.location={}", files.text(authority));
    for setting in files.settings(Some("client")).iter().skip(2).chain([&authority]) {
        command.args(["-X", setting]);
    }
    command.args(["-X", "security.protocol=ssl"]);
    command.output().expect("kcat runs").status.success()
}

fn wait_for_log(cluster: &Cluster, node: i32, words: &str) {
    let until = Instant::now() + TIMEOUT;
    while !cluster.output(node).contains(words) {
        assert!(Instant::now() < until, "no {words:?}: {}", cluster.output(node));
        std::thread::sleep(Duration::from_millis(50));
    }
}

/// Setting a store location reloads it even if the path is unchanged, since the file may have
/// changed (KIP-226).
#[test]
#[ignore = "needs kcat"]
fn certificates_are_reloaded_at_run_time_and_invalid_ones_are_rejected() {
    let _permit = permit::shared();
    let files = Certificates::generate();
    let mut cluster = start(&files);
    let (one, two) = (1, 2);
    let settings = [("min.insync.replicas", "2")];
    cluster.perform(&Action::create_topic("ledger", &[&[1, 2, 3]], &settings)).expect("a topic");
    cluster.wait(Condition::on("ledger", 0).isr(&[1, 2, 3])).expect("all in sync");
    let read = |name: &str| std::fs::read_to_string(files.path(name)).expect("a file");
    files.write("live.pem", &read("node.pem"));
    let live = files.path("live.pem");
    let set = |cluster: &Cluster| set_store(cluster, one, "keystore", &live);
    assert_eq!(set(&cluster), (0, String::new()));
    assert!(is_signed_by(&files, &cluster, 1, "ours.pem"));

    files.write("live.pem", &read("moved.pem"));
    assert!(is_signed_by(&files, &cluster, 1, "ours.pem"), "no reload was requested");
    assert_eq!(set(&cluster), (0, String::new()));
    let until = Instant::now() + TIMEOUT;
    while !is_signed_by(&files, &cluster, 1, "theirs.pem") {
        assert!(Instant::now() < until, "{}", cluster.output(one));
    }
    for (file, why) in
        [("ours.pem", "no PEM private key"), ("stranger.pem", "ssl.allow.dn.changes")]
    {
        files.write("live.pem", &read(file));
        let (code, message) = set(&cluster);
        assert!(code == 42 && message.contains(why), "{code} {message}");
    }
    assert!(is_signed_by(&files, &cluster, 1, "theirs.pem"), "as before");
    files.write("live.pem", &read("moved.pem"));

    // A restarted follower distrusts the leader's new CA until its trust store is updated.
    cluster.perform(&Action::stop(two)).expect("stopped");
    cluster.perform(&Action::start(two)).expect("started");
    let untrusting = "TLS handshake with another node failed";
    wait_for_log(&cluster, two, untrusting);
    files.write("both.pem", &(read("ours.pem") + &read("theirs.pem")));
    assert_eq!(set_store(&cluster, two, "truststore", &files.path("both.pem")).0, 0);
    wait_for_log(&cluster, two, "secured connection to another node recovered");
    cluster.wait(Condition::on("ledger", 0).isr(&[1, 2, 3])).expect("all in sync again");
    let printed = cluster.output(two);
    assert_eq!(printed.matches(untrusting).count(), 1, "must be logged once: {printed}");
    assert!(printed.contains("trust store") && printed.contains("expires at"), "{printed}");
}
