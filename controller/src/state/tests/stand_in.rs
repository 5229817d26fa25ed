//! Joins at a controller that stands in for ZooKeeper.

use ::security::scram::{ScramMechanism, UserCredential};
use protocol::messages::alter_user_scram_credentials_request::ScramCredentialDeletion;
use protocol::messages::{AlterUserScramCredentialsRequest, UnregisterBrokerRequest};

use super::*;
use crate::internal::{join_dry_run, join_registration_fields};
use crate::stand_in::{FIRST_NODE_ID, JOIN_VERSION, JoinRequest, JoinResponse};

const AUTHORIZER: (&str, &str) = ("authorizer.class.name", ::security::acl::STANDARD_AUTHORIZER);
const ADMIN: (&str, &str) = ("super.users", "User:admin");
const ALLOW_EVERYONE: (&str, &str) = ("allow.everyone.if.no.acl.found", "true");

fn stand_in() -> Cluster {
    Cluster::with_config(ControllerConfig::new(CLUSTER, NodeId(FIRST_NODE_ID + 1), 7))
}

fn request(broker_id: Option<i32>, settings: &[(&str, &str)]) -> JoinRequest {
    let settings = settings.iter().map(|(key, value)| (key.to_string(), value.to_string()));
    let (chroot, settings) = ("/".to_owned(), settings.collect());
    JoinRequest { chroot, broker_id, first_generated_id: 1001, settings, ..Default::default() }
}

fn dry_run(cluster: &mut Cluster, request: &JoinRequest) -> JoinResponse {
    JoinResponse::of(&cluster.send(JOIN_VERSION, join_dry_run(request))).unwrap()
}

/// The registration of a new process that has sent `request`.
fn registration(cluster: &Cluster, request: &JoinRequest) -> BrokerRegistrationRequest {
    let incarnation = 1 + cluster.follower.offset().get() as u8;
    BrokerRegistrationRequest {
        unknown_tagged_fields: join_registration_fields(request),
        ..Cluster::registration(request.broker_id.unwrap(), incarnation)
    }
}

/// Starts a broker, after the session of its predecessor has expired.
fn send(cluster: &mut Cluster, request: &JoinRequest) -> JoinResponse {
    cluster.advance_ms(60_000);
    let response = dry_run(cluster, request);
    if response.error.is_none() {
        assert_eq!(cluster.send(4, registration(cluster, request)).error_code, 0);
    }
    response
}

fn generate(cluster: &mut Cluster, incarnation: &str, listeners: &str) -> i32 {
    let (incarnation, listeners) = (incarnation.to_owned(), listeners.to_owned());
    dry_run(cluster, &JoinRequest { incarnation, listeners, ..request(None, &[]) }).broker_id
}

fn admits(cluster: &Cluster, principal: &str) -> bool {
    let mut context = RequestContext::default();
    principal.clone_into(&mut context.principal);
    cluster.state.admits(&context, ApiKey::CreateAcls, cluster.now)
}

fn scram_user(name: &str) -> Vec<Vec<u8>> {
    let user = UserCredential::parse(&format!("SCRAM-SHA-256=[name={name},password=b]"), b"salt");
    vec![user.unwrap().to_line().into()]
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
fn a_broker_enables_tiered_topics() {
    let mut cluster = stand_in();
    send(&mut cluster, &request(Some(1), &[("remote.log.storage.system.enable", "true")]));
    cluster.join(2);
    cluster.create(&[&[2]], &[("remote.storage.enable", "true")]);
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
    let join = JoinRequest { credentials: scram_user("a"), ..request(Some(0), &[]) };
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

#[test]
fn refused_broker_changes_nothing() {
    let mut cluster = stand_in();
    let late = JoinRequest { chroot: "/b".to_owned(), ..request(Some(2), &[]) };
    let empty = cluster.state.image().clone();
    assert_eq!(dry_run(&mut cluster, &late).error, None);
    assert_eq!(*cluster.state.image(), empty);
    send(&mut cluster, &request(Some(1), &[AUTHORIZER, ADMIN]));
    let before = cluster.state.image().clone();

    let settings = [("num.partitions", "9"), ("min.insync.replicas", "2")];
    let duplicate = JoinRequest { credentials: scram_user("admin"), ..request(Some(1), &settings) };
    assert!(dry_run(&mut cluster, &duplicate).is_id_in_use);
    let of_older_broker = cluster.send(JOIN_VERSION, duplicate.to_registration());
    assert!(JoinResponse::of(&of_older_broker).unwrap().error.unwrap().contains("broker.id 1"));
    let from_future = BrokerRegistrationRequest {
        previous_broker_epoch: 1000,
        ..registration(&cluster, &request(Some(3), &settings))
    };
    for (registration, error) in [
        (registration(&cluster, &duplicate), ErrorCode::DuplicateBrokerRegistration),
        (registration(&cluster, &late), ErrorCode::InvalidRegistration),
        (from_future, ErrorCode::InconsistentClusterId),
    ] {
        assert_eq!(cluster.send(4, registration).error_code, error.code());
    }
    assert_eq!(*cluster.state.image(), before);
    assert!(!admits(&cluster, "User:ANONYMOUS"));
}

#[test]
fn older_broker_applies_its_settings_without_a_registration_and_restarts_after_a_crash() {
    let mut cluster = stand_in();
    let join = request(Some(1), &[AUTHORIZER]).to_registration();
    cluster.send(JOIN_VERSION, join.clone());
    assert!(!admits(&cluster, "User:ANONYMOUS"));
    cluster.join(1);
    assert_eq!(JoinResponse::of(&cluster.send(JOIN_VERSION, join)).unwrap().error, None);
}

#[test]
fn broker_cannot_allow_what_another_denies() {
    let more_users = ("super.users", "User:admin;User:ANONYMOUS");
    for (settings, key) in [
        (&[][..], AUTHORIZER.0),
        (&[(AUTHORIZER.0, "")], AUTHORIZER.0),
        (&[more_users], more_users.0),
        (&[AUTHORIZER, more_users], more_users.0),
        (&[AUTHORIZER, ADMIN, ALLOW_EVERYONE], ALLOW_EVERYONE.0),
    ] {
        let mut cluster = stand_in();
        send(&mut cluster, &request(Some(1), &[AUTHORIZER, ADMIN]));
        let warnings = send(&mut cluster, &request(Some(2), settings)).warnings;
        assert!(warnings.iter().any(|it| it.starts_with(key)), "{settings:?}: {warnings:?}");
        for _ in 0..2 {
            assert!(admits(&cluster, "User:admin"), "{settings:?}");
            assert!(!admits(&cluster, "User:ANONYMOUS"), "{settings:?}");
            cluster.fail_over();
        }
    }
}

#[test]
fn weaker_setting_applies_with_a_warning_once_no_registered_broker_objects() {
    for (settings, expected) in [
        (&[][..], "broker 1 turns the authorizer off"),
        (&[AUTHORIZER, ("super.users", "User:ANONYMOUS")], "broker 1 adds User:ANONYMOUS"),
        (&[AUTHORIZER, ALLOW_EVERYONE], "broker 1 turns allow.everyone.if.no.acl.found on"),
    ] {
        let mut cluster = stand_in();
        for id in 1..=3 {
            send(&mut cluster, &request(Some(id), &[AUTHORIZER]));
        }
        cluster.send(0, UnregisterBrokerRequest { broker_id: 3, ..Default::default() });
        send(&mut cluster, &request(Some(2), settings));
        assert!(!admits(&cluster, "User:ANONYMOUS"), "{expected}");
        let warnings = send(&mut cluster, &request(Some(1), settings)).warnings;
        assert!(warnings.len() == 1 && warnings[0].starts_with(expected), "{warnings:?}");
        assert!(admits(&cluster, "User:ANONYMOUS"), "{expected}");
    }
}

#[test]
fn unregistering_withdraws_a_brokers_settings_unless_it_is_the_last() {
    let mut cluster = stand_in();
    let partitions = |count| ("num.partitions", count);
    send(&mut cluster, &request(Some(1), &[AUTHORIZER, ADMIN, partitions("2")]));
    send(&mut cluster, &request(Some(2), &[AUTHORIZER, ("super.users", "User:old")]));
    send(&mut cluster, &request(Some(3), &[partitions("3")]));
    assert!(!admits(&cluster, "User:admin"));
    for (broker_id, expected) in [(2, 3), (3, 2), (1, 2)] {
        cluster.send(0, UnregisterBrokerRequest { broker_id, ..Default::default() });
        for _ in 0..2 {
            assert!(admits(&cluster, "User:admin") && !admits(&cluster, "User:old"), "{broker_id}");
            assert_eq!(cluster.state.config.default_partitions, expected);
            cluster.fail_over();
        }
    }
}

#[test]
fn older_brokers_settings_count_against_others_only_once_it_registers() {
    let mut cluster = stand_in();
    cluster.send(JOIN_VERSION, request(Some(2), &[AUTHORIZER]).to_registration());
    send(&mut cluster, &request(Some(1), &[AUTHORIZER, ADMIN]));
    assert!(admits(&cluster, "User:admin"));
    cluster.join(2);
    assert!(!admits(&cluster, "User:admin"));
}

#[test]
fn new_credential_of_a_super_user_is_reported() {
    let mut cluster = stand_in();
    send(&mut cluster, &request(Some(1), &[AUTHORIZER, ADMIN]));
    let credentials = [scram_user("admin"), scram_user("app")].concat();
    let join = JoinRequest { credentials, ..request(Some(2), &[AUTHORIZER, ADMIN]) };
    let expected = "broker 2 creates a SCRAM credential for the super user User:admin";
    assert_eq!(send(&mut cluster, &join).warnings, [expected]);
}
