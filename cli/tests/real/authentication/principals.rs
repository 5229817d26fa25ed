//! What an authenticated connection is used for: quotas, zero-copy fetches and health checks.

use protocol::messages::AlterClientQuotasRequest;
use protocol::messages::alter_client_quotas_request::{EntityData, EntryData, OpData};
use testkit::client::{Client, Mechanism, batch_of, create_topic_request, produce_request};
use testkit::metrics::MetricsPage;

use crate::support::process::{highwater, text};
use crate::support::secured::{Secured, Setup, login, node_jaas};
use crate::support::topics::produce;
use crate::support::{TIMEOUT, permit, retry, wait_for};

const TOPIC: &str = "records";

fn create_topic(client: &mut Client) {
    client.call(5, create_topic_request(TOPIC, &[&[1]], &[])).expect("a topic");
    wait_for("the topic", || client.list_offset(TOPIC, 0, -1).expect("a response").0 == 0);
}

/// Sets `producer_byte_rate` for a user, or for the default user.
fn limit(client: &mut Client, user: Option<&str>, value: f64) {
    let entity_name = user.map(str::to_owned);
    let entry = EntryData {
        entity: vec![EntityData { entity_type: "user".into(), entity_name, ..Default::default() }],
        ops: vec![OpData { key: "producer_byte_rate".into(), value, ..Default::default() }],
        ..Default::default()
    };
    let request = AlterClientQuotasRequest { entries: vec![entry], ..Default::default() };
    assert_eq!(client.call(1, request).expect("a response").entries[0].error_code, 0);
}

fn is_throttled(mut client: Client) -> bool {
    let request = produce_request(TOPIC, 0, 1, batch_of(&[&[0; 1000]]).expect("a batch"), TIMEOUT);
    client.call(12, request).expect("a response").throttle_time_ms > 0
}

#[test]
fn quotas_apply_to_the_sasl_user() {
    let _permit = permit::shared();
    let nodes = Secured::start(&[]);
    let mut admin = nodes.client("admin");
    create_topic(&mut admin);
    limit(&mut admin, Some("bob"), 1e9);
    limit(&mut admin, None, 1.0);
    wait_for("the default quota", || is_throttled(nodes.client("alice")));
    assert!(!is_throttled(nodes.client("bob")), "a user's own quota wins");
}

#[test]
fn certificate_subject_is_mapped_to_the_principal() {
    let _permit = permit::shared();
    let rules = "RULE:^CN=(client)$/$1@example/U, RULE:^CN=node$/admin/";
    let settings = &[("ssl.client.auth", "requested"), ("ssl.principal.mapping.rules", rules)];
    let mut nodes = Secured::with(Setup { protocol: "SSL", settings, ..Setup::default() });
    let connect = |nodes: &Secured, certificate| {
        Client::connect_over(&nodes.address(1), TIMEOUT, Some(&nodes.tls(certificate)))
            .expect("TLS")
    };
    let mut admin = connect(&nodes, Some("node"));
    create_topic(&mut admin);
    limit(&mut admin, Some("CLIENT@EXAMPLE"), 1.0);
    wait_for("the user's quota", || is_throttled(connect(&nodes, Some("client"))));
    assert!(!is_throttled(connect(&nodes, None)) && !is_throttled(admin));

    let file = nodes.properties_file(1);
    let properties = std::fs::read_to_string(&file).expect("the properties");
    std::fs::write(&file, properties.replace("(client)", "(other)")).expect("written");
    nodes.start_node(1);
    nodes.wait_until_all_live();
    assert!(connect(&nodes, Some("client")).metadata().is_err());
    nodes.process(1).wait_for_output("no rule in ssl.principal.mapping.rules matches");
}

#[test]
fn sasl_plaintext_is_zero_copy_and_lifts_the_size_limit() {
    let _permit = permit::shared();
    let nodes = Secured::start(&[("connections.max.reauth.ms", "3600000")]);
    let (mut client, record) = (nodes.client("alice"), vec![7; 800_000]);
    create_topic(&mut client);
    produce(&mut client, TOPIC, 0, &[&record]);
    assert_eq!(client.read_all(TOPIC, 0, 0).expect("records").len(), 1);
    wait_for("the bytes to be counted", || {
        let page = MetricsPage::scrape(&nodes.metrics_address(1)).expect("metrics");
        page.sum("highwater_network_sent_bytes_total", &[("way", "sendfile")]) >= 800_000.0
    });
}

#[test]
fn jaas_file_and_configured_scram_users_serve_the_health_check() {
    let _permit = permit::shared();
    let dir = tempfile::tempdir().expect("a directory");
    let (jaas, config) = (dir.path().join("jaas.conf"), dir.path().join("client.properties"));
    std::fs::write(&jaas, format!("KafkaServer {{\n{}\n}};\n", node_jaas(Mechanism::Plain)))
        .unwrap();
    let options = format!("-Xmx1g -Djava.security.auth.login.config={}", jaas.display());
    let mut nodes = Secured::prepare(Setup {
        settings: &[
            ("listener.name.client.plain.sasl.jaas.config", ""),
            ("highwater.initial.scram.users", "SCRAM-SHA-512=[name=carol,password=carol-secret]"),
        ],
        variables: &[("KAFKA_OPTS", &options)],
        ..Setup::default()
    });
    // A directory that was never formatted.
    std::fs::remove_dir_all(nodes.properties_file(1).with_extension("")).expect("removed");
    nodes.start_node(1);
    nodes.wait_until_all_live();
    retry("carol", || nodes.connect(1, &login(Mechanism::ScramSha512, "carol")));
    for (password, is_healthy) in [("carol-secret", true), ("hush", false)] {
        let properties = format!(
            "security.protocol=SASL_PLAINTEXT\nsasl.mechanism=SCRAM-SHA-512\n\
             sasl.jaas.config=ScramLoginModule required username=carol password={password};\n"
        );
        std::fs::write(&config, properties).expect("written");
        let (address, config) = (nodes.address(1), config.to_str().expect("a path"));
        let output = highwater(&["health", "--bootstrap", &address, "--command-config", config]);
        let stderr = text(&output.stderr);
        assert_eq!(output.status.success(), is_healthy, "{stderr}");
        assert!(is_healthy != stderr.contains("invalid credentials") && !stderr.contains(password));
    }
}

#[test]
fn a_node_starts_with_gssapi_and_a_missing_jaas_file_and_refuses_only_gssapi_logins() {
    let _permit = permit::shared();
    let dir = tempfile::tempdir().expect("a directory");
    let options = format!("-Djava.security.auth.login.config={}/missing", dir.path().display());
    let mut nodes = Secured::with(Setup {
        settings: &[("listener.name.client.sasl.enabled.mechanisms", "GSSAPI,PLAIN")],
        variables: &[("KAFKA_OPTS", &options)],
        ..Setup::default()
    });
    nodes.process(1).wait_for_output("it is ignored, because no listener needs it");
    nodes.process(1).wait_for_output("listener CLIENT accepts only PLAIN");
    nodes.client("alice").metadata().expect("metadata");
    let mut client = Client::connect(&nodes.address(1), TIMEOUT).expect("a connection");
    let response = super::wire::handshake(&mut client, 1, "GSSAPI");
    assert_eq!(response, "UNSUPPORTED_SASL_MECHANISM [PLAIN]");
    nodes.process(1).wait_for_output("the SASL mechanism GSSAPI is not supported");
}
