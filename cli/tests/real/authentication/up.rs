//! `highwater up` with TLS or SASL on its client listener.

use std::os::unix::fs::PermissionsExt;
use std::path::Path;

use protocol::ErrorCode;
use serde_json::json;
use testkit::client::{Client, ClientSecurity, ClientTls, Login, Mechanism, metadata_request};
use testkit::real::control::ControlClient;
use testkit::real::free_port_range;

use crate::real::control_api::Up;
use crate::support::certificates::Certificates;
use crate::support::process::Process;
use crate::support::{TIMEOUT, load, permit};

const JAAS: &str = r#"listener.name.plaintext.plain.sasl.jaas.config=PlainLoginModule required user_alice="hush";"#;
const AUTHORIZER: &str =
    "authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer";

fn start(protocol: &str, options: &[&str], settings: &[&str]) -> Up {
    let map = format!("listener.security.protocol.map=PLAINTEXT:{protocol},CONTROLLER:PLAINTEXT");
    let mut arguments = vec!["--brokers", "2", "--check", "--set", &map];
    arguments.extend(load::fast_options());
    arguments.extend(options);
    arguments.extend(settings.iter().flat_map(|setting| ["--set", setting]));
    let port = free_port_range(22).unwrap();
    let (first, control) = (port.to_string(), format!("127.0.0.1:{}", port + 21));
    arguments.extend(["--port", &first, "--control", &control]);
    Up { process: Process::up(&arguments), bootstrap: format!("127.0.0.1:{port}"), control }
}

fn credentials(tls: Option<ClientTls>, mechanism: Option<Mechanism>) -> ClientSecurity {
    let mut security = ClientSecurity::default();
    (security.tls, security.login) = (tls, mechanism.map(|it| Login::new(it, "alice", "hush")));
    security
}

/// Performs actions of every kind, and returns a client of the broker that they have moved.
fn inject_faults(up: &Up, security: &ClientSecurity) -> Client {
    let control = ControlClient::new(&up.control);
    for action in [
        json!({"create-topic": {"topic": "t", "replicas": [[1, 2]]}}),
        json!({"produce": {"topic": "t", "values": ["a"]}}),
        json!({"isolate": "leader:t"}),
        json!({"wait": {"topic": "t", "leader": 2}}),
        json!({"heal": null}),
        json!({"change-address": 1}),
        json!({"wait": {"topic": "t", "isr": [1, 2], "values": ["a"], "lost": []}}),
        json!({"client-fault": {"action": "disconnect", "api": "Metadata", "count": 1}}),
    ] {
        control.post("/actions", &action).unwrap();
    }
    let cluster = control.get("/cluster").unwrap();
    let addresses = [0, 1].map(|at| cluster["nodes"][at]["address"].as_str().unwrap());
    let connect = |security| Client::connect_with(addresses[0], TIMEOUT, security).unwrap();
    assert!(connect(security).metadata().is_err(), "the client fault was not applied");
    let mut client = connect(security);
    let mut brokers = client.metadata().unwrap().brokers;
    brokers.sort_by_key(|broker| broker.node_id);
    assert_eq!(
        Vec::from_iter(brokers.iter().map(|it| format!("{}:{}", it.host, it.port))),
        addresses
    );
    assert!(connect(&ClientSecurity::default()).metadata().is_err(), "no credentials were needed");
    assert!(up.stdout(&["describe"]).contains(addresses[0]));
    client
}

fn stop(up: Process) {
    let output = up.output();
    assert!(["no effect", "hush", "VIOLATION"].iter().all(|it| !output.contains(it)), "{output}");
    assert!(output.contains("the control API requires a token"), "{output}");
    up.interrupt();
}

#[test]
fn sasl_needs_no_login_for_the_brokers_or_the_actions() {
    let _permit = permit::shared();
    let scram = "highwater.initial.scram.users=SCRAM-SHA-256=[name=alice,password=hush]";
    let settings = ["sasl.enabled.mechanisms=PLAIN,SCRAM-SHA-256", JAAS, scram];
    let up = start("SASL_PLAINTEXT", &["--lab"], &settings);
    let scram = credentials(None, Some(Mechanism::ScramSha256));
    Client::connect_with(&up.bootstrap, TIMEOUT, &scram).unwrap().metadata().unwrap();
    let first_port: u16 = up.bootstrap.rsplit(':').next().unwrap().parse().unwrap();
    let mut supervisor =
        Client::connect(&format!("127.0.0.1:{}", first_port + 18), TIMEOUT).unwrap();
    assert!(supervisor.metadata().is_err(), "the supervisor's listener needs no login");
    inject_faults(&up, &credentials(None, Some(Mechanism::Plain)));
    stop(up.process);
}

#[test]
fn acls_apply_to_tls_clients_but_not_to_the_brokers_or_the_actions() {
    let _permit = permit::shared();
    let files = Certificates::generate();
    let key_store = format!("ssl.keystore.location={}", files.text("node.pem"));
    let up = start("SSL", &["--processes"], &["ssl.keystore.type=PEM", &key_store, AUTHORIZER]);
    let tls = ClientTls::from_files(&files.path("ours.pem"), None).unwrap();
    let mut anonymous = inject_faults(&up, &credentials(Some(tls), None));
    let topics = anonymous.call(12, metadata_request(Some(&["t"]))).unwrap().topics;
    assert_eq!(topics[0].error_code, ErrorCode::TopicAuthorizationFailed.code());
    let cluster = ControlClient::new(&up.control).get("/cluster").unwrap();
    let log_dir = Path::new(cluster["nodes"][0]["log_dirs"][0]["path"].as_str().unwrap());
    let properties = log_dir.with_file_name("server.properties").metadata().unwrap();
    assert_eq!(properties.permissions().mode() & 0o077, 0, "others can read the password");
    stop(up.process);
}
