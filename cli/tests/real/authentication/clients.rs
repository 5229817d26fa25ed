//! Third-party clients log in with each mechanism, and report a wrong password or scope as they do
//! against Apache Kafka.

use std::process::Command;

use testkit::client::Mechanism;

use crate::support::clients::{run_client, script};
use crate::support::secured::{Secured, Setup};
use crate::support::{kafka, permit, workspace_root};

/// Sessions are short, so that clients that support it re-authenticate.
fn start(protocol: &str, is_kafka: bool) -> Secured {
    let settings = &[("listener.name.client.scram-sha-512.connections.max.reauth.ms", "3000")];
    let mechanism = Mechanism::OAuthBearer;
    Secured::with(Setup { protocol, mechanism, is_kafka, settings, ..Setup::default() })
}

fn python(nodes: &Secured, protocol: &str) -> Command {
    script("sasl_logins.py", &nodes.address(1), &[protocol, &nodes.certificates.text("ours.pem")])
}

fn java(nodes: &Secured, protocol: &str) -> Command {
    let mut command = kafka::java();
    command.arg(workspace_root().join("cli/tests/programs/SaslLogins.java"));
    command.args([&nodes.address(1), protocol, &nodes.certificates.text("ours.pem")]);
    command
}

#[test]
#[ignore = "needs confluent-kafka and kafka-python"]
fn python_clients_log_in_with_each_mechanism() {
    let _permit = permit::shared();
    for protocol in ["SASL_PLAINTEXT", "SASL_SSL"] {
        run_client(python(&start(protocol, false), protocol));
    }
}

#[test]
#[ignore = "needs Java, Kafka, confluent-kafka and kafka-python"]
fn live_kafka_clients_log_in_as_they_do_to_kafka() {
    let _permit = permit::heavy();
    for (protocol, is_kafka) in [("SASL_PLAINTEXT", false), ("SASL_SSL", false), ("SASL_SSL", true)]
    {
        let nodes = start(protocol, is_kafka);
        run_client(java(&nodes, protocol));
        if is_kafka {
            run_client(python(&nodes, protocol));
        }
    }
}
