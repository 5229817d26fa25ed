//! Joins at a controller that stands in for ZooKeeper.

use ::security::scram::{ScramMechanism, UserCredential};
use protocol::messages::AlterUserScramCredentialsRequest;
use protocol::messages::alter_user_scram_credentials_request::ScramCredentialDeletion;

use super::*;
use crate::stand_in::{FIRST_NODE_ID, JOIN_VERSION, JoinRequest, JoinResponse};

fn stand_in() -> Cluster {
    Cluster::with_config(ControllerConfig::new(CLUSTER, NodeId(FIRST_NODE_ID + 1), 7))
}

fn request(broker_id: Option<i32>, settings: &[(&str, &str)]) -> JoinRequest {
    let settings = settings.iter().map(|(key, value)| (key.to_string(), value.to_string()));
    let (chroot, settings) = ("/".to_owned(), settings.collect());
    JoinRequest { chroot, broker_id, first_generated_id: 1001, settings, ..Default::default() }
}

fn send(cluster: &mut Cluster, request: &JoinRequest) -> JoinResponse {
    JoinResponse::of(&cluster.send(JOIN_VERSION, request.to_registration())).unwrap()
}

fn generate(cluster: &mut Cluster, incarnation: &str, listeners: &str) -> i32 {
    let (incarnation, listeners) = (incarnation.to_owned(), listeners.to_owned());
    send(cluster, &JoinRequest { incarnation, listeners, ..request(None, &[]) }).broker_id
}

#[test]
fn ordinary_controller_rejects_a_join() {
    let response = Cluster::empty().send(JOIN_VERSION, request(Some(1), &[]).to_registration());
    assert!(response.error_code != 0 && JoinResponse::of(&response).is_none());
}

#[test]
fn controller_with_a_high_id_keeps_its_own_settings_until_a_broker_joins() {
    let own = [
        ("num.partitions", "4"),
        ("authorizer.class.name", "org.apache.kafka.metadata.authorizer.StandardAuthorizer"),
    ];
    let properties = own.iter().map(|(key, value)| (key.to_string(), value.to_string())).collect();
    let config =
        ControllerConfig::from_properties(CLUSTER, NodeId(FIRST_NODE_ID + 1), 7, &properties);
    let mut cluster = Cluster::with_config(config.unwrap());
    cluster.join(1);
    assert_eq!(cluster.state.config.default_partitions, 4);
    assert!(cluster.state.authorizer.is_some());
}

#[test]
fn generated_ids_are_unique_and_survive_a_retry_and_a_failover() {
    let mut cluster = stand_in();
    cluster.join(1002);
    assert_eq!(generate(&mut cluster, "a", "one"), 1001);
    assert_eq!(generate(&mut cluster, "b", "one"), 1003);
    cluster.fail_over();
    assert_eq!(generate(&mut cluster, "a", "one"), 1001);
    assert_eq!(generate(&mut cluster, "c", "two"), 1004);
}

#[test]
fn generated_id_passes_to_one_successor_of_a_stopped_broker() {
    let mut cluster = stand_in();
    for (name, id) in [("running", 1001), ("stopped", 1002)] {
        assert_eq!(generate(&mut cluster, name, name), id);
        cluster.join(id);
    }
    cluster.heartbeat(1002, HeartbeatOptions { shut_down: true, ..Default::default() });
    assert_eq!(generate(&mut cluster, "a", "running"), 1003);
    assert_eq!(generate(&mut cluster, "b", "stopped"), 1002);
    assert_eq!(generate(&mut cluster, "c", "stopped"), 1004);
}

#[test]
fn setting_applies_while_any_broker_has_it_and_a_difference_is_reported() {
    let mut cluster = stand_in();
    let own = [("num.partitions", "4"), ("min.insync.replicas", "2")];
    let applied = |cluster: &Cluster| {
        let defaults = cluster.state.image().configs(&ConfigResource::default_broker()).unwrap();
        format!("{} {}", cluster.state.config.default_partitions, defaults["min.insync.replicas"])
    };
    assert!(send(&mut cluster, &request(Some(0), &own)).warnings.is_empty());
    let warnings = send(&mut cluster, &request(Some(1), &own[1..])).warnings;
    assert_eq!(
        warnings,
        ["num.partitions is not set here but 4 on broker 0; the controller uses 4"]
    );
    cluster.fail_over();
    assert_eq!(applied(&cluster), "4 2");
    send(&mut cluster, &request(Some(0), &[]));
    assert_eq!(applied(&cluster), "1 2");
    send(&mut cluster, &request(Some(1), &[]));
    assert_eq!(applied(&cluster), "1 1");
}

#[test]
fn invalid_setting_and_second_chroot_change_nothing() {
    let mut cluster = stand_in();
    send(&mut cluster, &request(Some(0), &[]));
    let before = cluster.state.image().clone();
    let other = JoinRequest { chroot: "/b".to_owned(), ..request(None, &[]) };
    for (join, cause) in [(other, "/b"), (request(None, &[("num.partitions", "x")]), "partitions")]
    {
        assert!(send(&mut cluster, &join).error.unwrap().contains(cause));
    }
    assert_eq!(*cluster.state.image(), before);
}

#[test]
fn dynamic_min_isr_wins_over_a_joining_brokers() {
    for dynamic in ["1", "3"] {
        let mut cluster = stand_in();
        let key = "min.insync.replicas";
        assert_eq!(super::configs::alter(&mut cluster, 4, "", key, 0, Some(dynamic)).0, 0);
        cluster.fail_over();
        for settings in [&[(key, "2")][..], &[]] {
            send(&mut cluster, &request(Some(0), settings));
            let defaults = cluster.state.image().configs(&ConfigResource::default_broker());
            assert_eq!(defaults.unwrap()[key], dynamic);
        }
    }
}

#[test]
fn deleted_initial_user_stays_deleted() {
    let mut cluster = stand_in();
    let user = UserCredential::parse("SCRAM-SHA-256=[name=a,password=b]", b"salt").unwrap();
    let join = JoinRequest { credentials: vec![user.to_line().into()], ..request(Some(0), &[]) };
    let exists = |cluster: &Cluster| {
        let mechanism = ScramMechanism::from_name("SCRAM-SHA-256").unwrap();
        cluster.state.image().scram_credential("a", mechanism).is_some()
    };
    send(&mut cluster, &join);
    assert!(exists(&cluster));
    let deletion = ScramCredentialDeletion { name: "a".into(), mechanism: 1, ..Default::default() };
    cluster.send(
        0,
        AlterUserScramCredentialsRequest { deletions: vec![deletion], ..Default::default() },
    );
    cluster.fail_over();
    send(&mut cluster, &join);
    assert!(!exists(&cluster));
}
