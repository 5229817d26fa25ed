//! ACLs, SCRAM credentials and the authorization of forwarded requests.

use ::security::acl::{Acl, Operation, ResourceType, STANDARD_AUTHORIZER};
use ::security::scram::ScramMechanism;
use protocol::messages::alter_user_scram_credentials_request::ScramCredentialUpsertion;
use protocol::messages::create_acls_request::AclCreation;
use protocol::messages::delete_acls_request::DeleteAclsFilter;
use protocol::messages::{AlterUserScramCredentialsRequest, CreateAclsRequest, DeleteAclsRequest};

use super::*;
use crate::records::{AccessControlEntry, MetadataSnapshot};

fn secured() -> Cluster {
    let mut config = config();
    config.properties.insert("authorizer.class.name".into(), STANDARD_AUTHORIZER.into());
    Cluster::with_config(config)
}

/// Lets Alice read the numbered topics from `host`. Returns the distinct error codes.
fn create(cluster: &mut Cluster, topics: std::ops::Range<i32>, host: &str) -> Vec<i16> {
    let creations = topics.map(|number| AclCreation {
        resource_type: ResourceType::Topic.code(),
        resource_name: number.to_string(),
        principal: "User:alice".into(),
        host: host.into(),
        operation: Operation::Read.code(),
        permission_type: 3,
        ..Default::default()
    });
    let request = CreateAclsRequest { creations: creations.collect(), ..Default::default() };
    let mut codes: Vec<_> = cluster.send(3, request).results.iter().map(|r| r.error_code).collect();
    codes.dedup();
    codes
}

/// Deletes every ACL, with this many equal filters. Returns the first filter's error code.
fn delete_all(cluster: &mut Cluster, filters: usize) -> i16 {
    let filter = DeleteAclsFilter {
        resource_type_filter: 1,
        resource_name_filter: None,
        pattern_type_filter: 1,
        principal_filter: None,
        host_filter: None,
        operation: 1,
        permission_type: 1,
        ..Default::default()
    };
    let request = DeleteAclsRequest { filters: vec![filter; filters], ..Default::default() };
    cluster.send(3, request).filter_results[0].error_code
}

fn set_credential(cluster: &mut Cluster) -> i16 {
    let upsertion = ScramCredentialUpsertion {
        name: "alice".into(),
        mechanism: ScramMechanism::Sha512.code(),
        iterations: 4096,
        salt: vec![201; 4].into(),
        salted_password: vec![202; 64].into(),
        ..Default::default()
    };
    let request =
        AlterUserScramCredentialsRequest { upsertions: vec![upsertion], ..Default::default() };
    cluster.send(0, request).results[0].error_code
}

#[test]
fn acls_and_credentials_survive_a_snapshot_and_a_failover() {
    let mut cluster = secured();
    assert_eq!(
        (create(&mut cluster, 0..3, "10.0.0.0/8"), set_credential(&mut cluster)),
        (vec![0], 0)
    );
    cluster.fail_over();
    let image = cluster.state.image();
    assert_eq!(image.acls().iter().count(), 3);
    assert_eq!(image.scram_credential("alice", ScramMechanism::Sha512).unwrap().salt, [201; 4]);
    let snapshot = MetadataSnapshot::from_bytes(&image.to_snapshot().to_bytes()).unwrap();
    assert_eq!(ClusterImage::from_snapshot(&snapshot).unwrap(), *image);
    assert!(!format!("{image:?} {snapshot:?}").contains("201, 201"), "Debug prints the salt");
    assert!(!snapshot.to_bytes().windows(8).any(|bytes| bytes == [202; 8]), "a stored password");
}

#[test]
fn an_existing_acl_writes_no_record() {
    let mut cluster = secured();
    create(&mut cluster, 0..2, "*");
    let offset = cluster.state.next_offset();
    assert_eq!(create(&mut cluster, 0..2, "*"), [0]);
    assert_eq!(cluster.state.next_offset(), offset);
}

#[test]
fn a_request_over_a_limit_changes_nothing() {
    let (mut cluster, invalid) = (secured(), ErrorCode::InvalidRequest.code());
    assert_eq!(create(&mut cluster, 0..10_001, "*"), [ErrorCode::PolicyViolation.code()]);
    assert_eq!(create(&mut cluster, 0..10_000, "*"), [0]);
    assert_eq!([20, 10_001].map(|filters| delete_all(&mut cluster, filters)), [invalid; 2]);
    assert_eq!(create(&mut cluster, 0..10_001, "*"), [0]);
    assert_eq!(delete_all(&mut cluster, 1), invalid);
    assert_eq!(cluster.state.image().acls().iter().count(), 10_001);
}

#[test]
fn an_old_metadata_version_rejects_cidr_hosts_and_credentials() {
    let (mut cluster, unsupported) = (secured(), ErrorCode::UnsupportedVersion.code());
    let records = cluster.state.decide(FeatureLevel { name: "metadata.version".into(), level: 7 });
    cluster.follow(&records);
    assert_eq!(create(&mut cluster, 0..1, "10.0.0.0/8"), [unsupported]);
    assert_eq!(create(&mut cluster, 0..1, "10.0.0.1"), [0]);
    assert_eq!(set_credential(&mut cluster), unsupported);
}

#[test]
fn a_forwarded_request_is_authorized_by_its_principal_and_address() {
    let mut cluster = secured();
    let acl = Acl::allow("User:alice", Operation::All, ResourceType::Cluster, "kafka-cluster");
    let record = AccessControlEntry::adding(&Acl { host: "10.0.0.1".into(), ..acl });
    cluster.state.decide(record);
    let apis =
        ApiKey::ALL.into_iter().filter(|api| authorization::cluster_operation(*api).is_some());
    for api in apis {
        for (principal, address, expected) in [
            ("User:alice", "10.0.0.1", true),
            ("User:alice", "10.0.0.2", false),
            ("User:bob", "10.0.0.1", false),
            ("", "", true),
        ] {
            let (principal, client_address) = (principal.into(), address.into());
            let context = RequestContext { principal, client_address, ..Default::default() };
            assert_eq!(cluster.state.admits(&context, api, cluster.now), expected, "{context:?}");
        }
    }
}
