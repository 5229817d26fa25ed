//! Authentication between brokers, and to and between controllers.

use anyhow::{Context, ensure};
use protocol::ErrorCode;
use protocol::messages::{ApiVersionsRequest, DescribeClusterRequest};
use testkit::client::{
    Client, CoordinatorType, Login, Mechanism, add_partitions_to_txn_request, create_topic_request,
    end_txn_request, find_coordinator_request, init_producer_id_request,
};
use testkit::model::driver::LinkEffect;
use testkit::real::{LinkFilter, partitions_of};

use super::wire::wait_for_expiry;
use crate::support::secured::{AUTHORIZER, Secured, Setup, login, token_jaas};
use crate::support::topics::produce;
use crate::support::{TIMEOUT, permit, retry, wait_for};

const TOPIC: &str = "ledger";

fn alice(nodes: &Secured, node: i32) -> Client {
    let login = login(Mechanism::ScramSha256, "alice");
    retry("a login", || nodes.connect(node, &login))
}

/// Creates a topic whose partition `n` is led by node `n + 1`, and needs all three replicas.
fn create_topic(nodes: &Secured) {
    let replicas: &[&[i32]] = &[&[1, 2, 3], &[2, 3, 1], &[3, 1, 2]];
    let request = create_topic_request(TOPIC, replicas, &[("min.insync.replicas", "3")]);
    assert_eq!(alice(nodes, 1).call(5, request).expect("a response").topics[0].error_code, 0);
    for node in 1..=3 {
        let mut client = alice(nodes, node);
        wait_for("the topic", || partitions_of(&client.metadata().unwrap(), TOPIC).len() == 3);
    }
}

/// Commits a transaction with a partition that its coordinator does not lead, and waits for the
/// marker to be replicated there.
fn commit_transaction(nodes: &Secured) {
    let (coordinator, mut client, producer) = retry("a producer id", || {
        let find = find_coordinator_request(CoordinatorType::Transaction, "t");
        let found = alice(nodes, 1).call(4, find)?.coordinators.remove(0);
        ensure!(found.error_code == 0, "{found:?}");
        let mut client = alice(nodes, found.node_id);
        let producer = client.call(4, init_producer_id_request(Some("t")))?;
        ensure!(producer.error_code == 0, "{producer:?}");
        Ok((found.node_id, client, (producer.producer_id, producer.producer_epoch)))
    });
    let partition = coordinator % 3;
    let mut leader = alice(nodes, partition + 1);
    let before = leader.list_offset(TOPIC, partition, -1).expect("an offset").1;
    let add = add_partitions_to_txn_request("t", producer, TOPIC, &[partition]);
    client.call(3, add).expect("a response");
    assert_eq!(client.call(3, end_txn_request("t", producer, true)).expect("ended").error_code, 0);
    wait_for("the marker", || leader.list_offset(TOPIC, partition, -1).unwrap().1 == before + 1);
}

fn replicate(nodes: &Secured) {
    for node in 1..=3 {
        produce(&mut alice(nodes, node), TOPIC, node - 1, &[b"record"]);
    }
}

/// Replicates before and after the expiry of a session that lasts as long as those of the nodes.
fn replicate_across_expiry(nodes: &Secured, witness: &Login) {
    create_topic(nodes);
    replicate(nodes);
    commit_transaction(nodes);
    wait_for_expiry(&mut nodes.connect(1, witness).expect("a login"));
    replicate(nodes);
    commit_transaction(nodes);
}

#[test]
fn nodes_log_in_with_new_tokens_as_theirs_expire() {
    let _permit = permit::shared();
    let jaas = token_jaas("admin", r#"unsecuredLoginLifetimeSeconds="3""#);
    let settings = &[
        AUTHORIZER[0],
        ("super.users", "User:admin;User:alice"),
        ("listener.name.client.oauthbearer.sasl.jaas.config", &jaas),
        ("listener.name.controller.oauthbearer.sasl.jaas.config", &jaas),
    ];
    let mechanism = Mechanism::OAuthBearer;
    let mut nodes = Secured::with(Setup { nodes: 3, mechanism, settings, ..Setup::default() });
    replicate_across_expiry(&nodes, &Login::from_jaas("OAUTHBEARER", &jaas).expect("a login"));
    // The other controllers connect to the restarted one long after their first tokens expired.
    nodes.start_node(3);
    nodes.wait_until_all_live();
}

#[test]
fn scram_over_tls_carries_replication_and_markers_across_session_expiry() {
    let _permit = permit::shared();
    let mut nodes = Secured::with(Setup {
        nodes: 3,
        protocol: "SASL_SSL",
        mechanism: Mechanism::ScramSha512,
        // SASL_SSL ignores the general key, so clients need no certificate.
        settings: &[
            ("ssl.client.auth", "required"),
            ("listener.name.client.scram-sha-512.connections.max.reauth.ms", "3000"),
        ],
        ..Setup::default()
    });
    replicate_across_expiry(&nodes, &login(Mechanism::ScramSha512, "bob"));
    // The controllers must authenticate each other before any of them has a quorum.
    (1..=3).for_each(|node| nodes.kill(node));
    (1..=3).for_each(|node| nodes.start_node(node));
    nodes.wait_until_all_live();
    assert_eq!(partitions_of(&alice(&nodes, 2).metadata().expect("metadata"), TOPIC).len(), 3);
}

#[test]
fn fault_proxy_classifies_the_messages_of_sasl_links() {
    let _permit = permit::shared();
    let setup = Setup { nodes: 3, has_proxy: true, ..Setup::default() };
    let nodes = Secured::with(Setup { mechanism: Mechanism::ScramSha256, ..setup });
    create_topic(&nodes);
    let faults = nodes.mesh.as_ref().expect("a proxy").faults();
    for name in ["Fetch", "BrokerHeartbeat"] {
        let hold = LinkEffect::Hold(name.parse().expect("a message"));
        let filter = LinkFilter { from: Some(2), to: None, plane: None };
        let id = faults.inject(filter, hold).expect("a fault");
        retry(name, || faults.find(id).filter(|fault| fault.held > 0).context("nothing is held"));
        faults.remove(id, false);
    }
    replicate(&nodes);
}

#[test]
fn node_with_a_wrong_password_or_protocol_is_refused_and_both_sides_log_why() {
    let _permit = permit::shared();
    let mut nodes = Secured::with(Setup { nodes: 3, ..Setup::default() });
    let file = nodes.properties_file(3);
    let right = std::fs::read_to_string(&file).expect("the properties");
    for (from, to, cause) in [
        ("password=\"admin-secret\"", "password=\"hush\"", "wrong password for user \"admin\""),
        ("CONTROLLER:SASL_PLAINTEXT", "CONTROLLER:PLAINTEXT", "the peer did not authenticate"),
    ] {
        std::fs::write(&file, right.replace(from, to)).expect("written");
        nodes.start_node(3);
        nodes.process(1).wait_for_output(cause);
        let own = if to.contains("hush") { "cannot authenticate as" } else { "unexpected SASL" };
        nodes.process(3).wait_for_output(own);
        assert!(!(nodes.process(1).output() + &nodes.process(3).output()).contains("hush"));
        nodes.kill(3);
        nodes.wait_until_all_live();
    }
}

#[test]
fn kafka_client_on_the_controller_port_is_explained_once() {
    let _permit = permit::shared();
    const HINT: &str = "--bootstrap-controller is not supported";
    for protocol in ["PLAINTEXT", "SSL", "SASL_PLAINTEXT"] {
        let mut nodes = Secured::with(Setup { protocol, ..Setup::default() });
        let tls = (protocol == "SSL").then(|| nodes.tls(None));
        for tls in [tls.as_ref(), None, None] {
            let mut client =
                Client::connect_over(&nodes.controller_address(1), TIMEOUT, tls).unwrap();
            let versions = client.call(3, ApiVersionsRequest::default());
            assert_eq!(versions.is_ok(), protocol != "SSL" || tls.is_some(), "{protocol}");
            // Kafka's admin client retries after a closed connection, but not after this error.
            let request = DescribeClusterRequest { endpoint_type: 2, ..Default::default() };
            let described = client.call(1, request);
            if protocol == "PLAINTEXT" || tls.is_some() {
                let described = described.unwrap();
                assert_eq!(described.error_code, ErrorCode::UnsupportedEndpointType.code());
                assert!(described.error_message.unwrap().contains(HINT));
            } else {
                assert!(described.is_err(), "{protocol}");
            }
            nodes.process(1).wait_for_output(HINT);
        }
        assert_eq!(nodes.process(1).output().matches(HINT).count(), 1, "{protocol}");
    }
}
