//! The effect of configuration keys on running nodes, and what the binary prints about them.

use std::ffi::OsStr;
use std::os::unix::ffi::OsStrExt;
use std::process::Command;

use anyhow::ensure;
use protocol::ErrorCode;
use protocol::messages::DescribeConfigsRequest;
use protocol::messages::describe_configs_request::DescribeConfigsResource;
use testkit::client::{
    Client, CoordinatorType, auto_create_request, delete_topics_request, find_coordinator_request,
    init_producer_id_request, new_topic_request, set_config_request,
};
use testkit::metrics::MetricsPage;
use testkit::model::{Action, Condition};
use testkit::real::{Cluster, free_port_range};

use crate::support::certificates::Certificates;
use crate::support::model::leader_of;
use crate::support::process::{Process, highwater, text};
use crate::support::topics::produce;
use crate::support::{BINARY, TIMEOUT, cluster, permit, retry, wait_for};

const TOPIC: i8 = 2;
const BROKER: i8 = 4;

/// Sets a broker config, and returns the error message if it is rejected.
fn alter(client: &mut Client, broker: &str, key: &str, value: &str) -> Option<String> {
    let mut response = client.call(1, set_config_request(BROKER, broker, key, value)).unwrap();
    let result = response.responses.remove(0);
    (result.error_code != 0).then(|| result.error_message.unwrap_or_default())
}

/// The clean exit of a broker moves leadership only if controlled shutdown is enabled.
#[test]
fn without_controlled_shutdown_a_stopped_broker_keeps_its_leadership() {
    let _permit = permit::shared();
    let mut cluster = cluster()
        .set("broker.session.timeout.ms", 10 * TIMEOUT.as_millis())
        .set_on(2, "controlled.shutdown.enable", false)
        .first_voters(1)
        .start()
        .unwrap();
    cluster.perform(&Action::create_topic("t", &[&[2, 1], &[3, 1]], &[])).unwrap();
    cluster.perform(&Action::stop(2)).unwrap();
    cluster.perform(&Action::stop(3)).unwrap();
    cluster.wait(Condition::on("t", 1).leader(1)).unwrap();
    assert_eq!(leader_of(&cluster, "t", 0).unwrap(), 2);
}

/// Waits until node 2 replicates each partition of `t` on the expected fetcher.
fn wait_for_fetchers(cluster: &mut Cluster, expected: [u32; 2]) {
    let address = cluster.settings(2).unwrap()["highwater.metrics.listener"].clone();
    let mut leader = cluster.client(1).unwrap();
    for (partition, fetcher) in (0..).zip(expected) {
        let (client, index) = (format!("ReplicaFetcherThread-{fetcher}-1"), partition.to_string());
        let labels = [("clientId", client.as_str()), ("partition", index.as_str())];
        retry("the partition to reach its fetcher", || {
            // Acknowledged only once the follower has the record.
            produce(&mut leader, "t", partition, &[b"record"]);
            let page = MetricsPage::scrape(&address)?;
            ensure!(page.get("kafka_server_fetcherlagmetrics_consumerlag", &labels).is_some());
            Ok(())
        });
    }
}

#[test]
fn num_replica_fetchers_changes_at_run_time() {
    let _permit = permit::shared();
    let mut cluster = cluster().brokers(2).with_metrics(true).start().unwrap();
    cluster
        .perform(&Action::create_topic("t", &[&[1, 2], &[1, 2]], &[("min.insync.replicas", "2")]))
        .unwrap();
    let mut admin = cluster.client(2).unwrap();
    wait_for_fetchers(&mut cluster, [0, 0]);
    assert_eq!(alter(&mut admin, "", "num.replica.fetchers", "2"), None);
    wait_for_fetchers(&mut cluster, [0, 1]);
    assert_eq!(alter(&mut admin, "2", "num.replica.fetchers", "1"), None);
    wait_for_fetchers(&mut cluster, [0, 0]);
}

/// A topic's partition count and the value of one of its configs.
fn describe_topic(client: &mut Client, topic: &str, key: &str) -> (usize, String) {
    let resource = DescribeConfigsResource {
        resource_type: TOPIC,
        resource_name: topic.to_owned(),
        configuration_keys: Some(vec![key.to_owned()]),
        ..Default::default()
    };
    let request = DescribeConfigsRequest { resources: vec![resource], ..Default::default() };
    retry("the topic", || {
        let result = client.call(4, request.clone())?.results.remove(0);
        ensure!(result.error_code == 0, "{result:?}");
        let partitions = client.call(12, auto_create_request(topic))?.topics[0].partitions.len();
        Ok((partitions, result.configs[0].value.clone().unwrap_or_default()))
    })
}

#[test]
fn static_keys_take_effect_without_a_warning() {
    let _permit = permit::shared();
    let settings = [
        ("auto.create.topics.enable", "false"),
        ("broker.rack", "east"),
        ("delete.topic.enable", "false"),
        ("log.roll.jitter.hours", "1"),
        ("num.partitions", "2"),
        ("offsets.topic.num.partitions", "3"),
        ("offsets.topic.replication.factor", "1"),
        ("offsets.topic.segment.bytes", "2000000"),
        ("socket.request.max.bytes", "10000"),
        ("transaction.max.timeout.ms", "59999"),
        ("transaction.state.log.min.isr", "1"),
        ("transaction.state.log.num.partitions", "4"),
        ("transaction.state.log.replication.factor", "1"),
        ("transaction.state.log.segment.bytes", "3000000"),
    ];
    let builder = settings.iter().fold(cluster(), |builder, (key, value)| builder.set(key, value));
    let cluster = builder.brokers(1).start().unwrap();
    let client = &mut cluster.client(1).unwrap();

    let metadata = client.call(12, auto_create_request("absent")).unwrap();
    assert_eq!(metadata.brokers[0].rack.as_deref(), Some("east"));
    client.call(5, new_topic_request("t", -1, -1)).unwrap();
    assert_eq!(describe_topic(client, "t", "segment.jitter.ms"), (2, "3600000".into()));
    assert_eq!(client.metadata().unwrap().topics.len(), 1, "no topic is created automatically");
    let deleted = client.call(5, delete_topics_request(&["t"])).unwrap();
    assert_eq!(deleted.responses[0].error_code, ErrorCode::TopicDeletionDisabled.code());

    for kind in [CoordinatorType::Group, CoordinatorType::Transaction] {
        client.call(4, find_coordinator_request(kind, "id")).unwrap();
    }
    for (topic, key, partitions, value) in [
        ("__consumer_offsets", "segment.bytes", 3, "2000000"),
        ("__transaction_state", "segment.bytes", 4, "3000000"),
        ("__transaction_state", "min.insync.replicas", 4, "1"),
    ] {
        assert_eq!(describe_topic(client, topic, key), (partitions, value.into()), "{topic}");
    }
    let initialized = client.call(4, init_producer_id_request(Some("id"))).unwrap();
    assert_eq!(initialized.error_code, ErrorCode::InvalidTransactionTimeout.code());
    assert!(client.call(12, auto_create_request(&"t".repeat(10_000))).is_err());
    assert!(!cluster.output(1).contains("configuration "), "{}", cluster.output(1));
}

/// Also covers a stray file in the log directory and a variable that is not UTF-8.
#[test]
fn secrets_stay_out_of_every_log() {
    let _permit = permit::shared();
    let files = Certificates::generate();
    let [key, chain] = ["node.key", "node.crt"]
        .map(|name| std::fs::read_to_string(files.path(name)).unwrap().trim().to_owned());
    let continued = |pem: &str| pem.replace('\n', " \\\n");
    let port = free_port_range(3).unwrap();
    let [plain, tls, control] = [0, 1, 2].map(|offset| format!("127.0.0.1:{}", port + offset));
    std::fs::create_dir(files.path("data")).unwrap();
    files.write("data/.gitkeep", "");
    let properties = format!(
        "\u{feff}node.id=1
         process.roles=broker,controller
         listeners=PLAINTEXT://{plain},SSL://{tls},CONTROLLER://{control}
         controller.listener.names=CONTROLLER
         controller.quorum.voters=1@{control}
         log.dirs=data
         highwater.trace.file=trace.jsonl
         sasl.jaas.config=Module required password=\"hush\";
         ssl.keystore.type=PEM
         ssl.keystore.key={}
         ssl.keystore.certificate.chain={}",
        continued(&key),
        continued(&chain),
    );
    files.write("server.properties", &properties);
    let mut command = Command::new(BINARY);
    command.args(["serve", "server.properties"]).current_dir(files.path(""));
    command.env("UNRELATED", OsStr::from_bytes(b"caf\xe9")).env("RUST_LOG", "trace,h2=off");
    let mut node = Process::spawn(&mut command);
    node.wait_for_output("node started");
    let ca = files.path("ours.pem").display().to_string();
    wait_for("TLS", || highwater(&["health", "--bootstrap", &tls, "--ca", &ca]).status.success());

    let client = &mut Client::connect(&plain, TIMEOUT).unwrap();
    assert_eq!(alter(client, "1", "highwater.request.log.enable", "true"), None);
    assert_eq!(alter(client, "1", "sasl.jaas.config", "hush"), None);
    assert_eq!(alter(client, "1", "plugin.token", "hush"), None);
    let mut printed = String::new();
    for (key, value) in [
        ("listener.name.ssl.ssl.keystore.key", &key.replace('\n', " ")[..150]),
        ("listener.name.ssl.ssl.truststore.location", key.as_str()),
        ("listener.name.ssl.ssl.client.auth", "required"),
        ("log.retention.ms", "1 ssl.key.password=hush"),
    ] {
        printed += &alter(client, "1", key, value).unwrap_or_else(|| panic!("{key} is accepted"));
    }
    node.wait_for_output("dynamic configuration plugin.token of broker \"1\" is not known");
    retry("the request log", || {
        alter(client, "1", "sasl.jaas.config", "hush");
        ensure!(node.output().contains(r#""requestApiKey":44"#));
        Ok(())
    });
    assert!(node.stop(rustix::process::Signal::INT).success());
    printed += &(node.output() + &std::fs::read_to_string(files.path("trace.jsonl")).unwrap());
    let line = key.lines().nth(2).unwrap();
    let as_numbers = format!("{:?}", &line.as_bytes()[..8]).replace(['[', ']'], "");
    for secret in ["hush", &line[..16], &as_numbers] {
        assert!(!printed.contains(secret), "{secret} is in {printed}");
    }
}

#[test]
fn command_line_mistakes_reveal_no_secret() {
    let cases: [&[&str]; 6] = [
        &["--set", "ssl.key.password:hush"],
        &["--set", "ssl.key.password", "hush"],
        &["--set", "ssl.key.password=", "hush"],
        &["--set=ssl.keystore.key=-----BEGIN", "hush-----"],
        &["--set", "=hush"],
        &["--set", "hush"],
    ];
    for command in ["serve", "up"] {
        for arguments in cases {
            let output = highwater(&[&[command], arguments].concat());
            let printed = text(&output.stderr);
            assert!(!output.status.success() && printed.contains("--set"), "{printed}");
            assert!(!printed.contains("hush"), "{printed}");
        }
    }
}

#[test]
fn a_custom_authorizer_prevents_startup() {
    let port = free_port_range(6).unwrap().to_string();
    let mut command = Command::new(BINARY);
    command.args(["up", "--port", &port, "--metrics-port", "0"]);
    let mut up = Process::spawn(command.args(["--set", "authorizer.class.name=com.example.Acls"]));
    assert!(!up.wait().success() && up.stderr().contains("com.example.Acls"), "{}", up.output());
}

#[test]
fn a_configuration_variable_that_is_not_utf_8_is_named() {
    let mut command = Command::new(BINARY);
    command.arg("serve").env("KAFKA_LOG_DIRS", OsStr::from_bytes(b"caf\xe9"));
    let printed = text(&command.output().unwrap().stderr);
    assert!(printed.contains("KAFKA_LOG_DIRS is not valid UTF-8"), "{printed}");
}
