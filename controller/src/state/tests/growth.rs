//! The cost of one change does not depend on how much metadata exists. It is measured in allocated
//! bytes, on the active controller and on a node that applies the records to a shared image.

use ::security::acl::{Operation, ResourceType, STANDARD_AUTHORIZER};
use protocol::messages::alter_client_quotas_request::{EntityData, EntryData, OpData};
use protocol::messages::alter_user_scram_credentials_request::ScramCredentialUpsertion;
use protocol::messages::create_acls_request::AclCreation;
use protocol::messages::delete_acls_request::DeleteAclsFilter;
use protocol::messages::incremental_alter_configs_request::{
    AlterConfigsResource, AlterableConfig,
};
use protocol::messages::{
    AlterClientQuotasRequest, AlterUserScramCredentialsRequest, CreateAclsRequest,
    DeleteAclsRequest, IncrementalAlterConfigsRequest,
};

use super::*;

type Change<'a> = &'a dyn Fn(usize) -> RequestBody;

/// Like [`Cluster::send`], without the checks that compare whole images.
fn commit(cluster: &mut Cluster, request: &RequestBody) {
    let context = RequestContext { principal: "User:admin".into(), ..RequestContext::default() };
    let decision = cluster.state.on_request(&context, 7, request, cluster.now);
    assert!(!decision.records.is_empty(), "{:?}", decision.response);
    let (offset, mut delta) = (cluster.follower.offset().next(), ImageDelta::default());
    cluster.follower.apply_batch(offset, LeaderEpoch(1), &decision.records, &mut delta).unwrap();
}

/// Asserts that `change` costs about the same after 100 and after 2,000 requests from `fill`.
#[track_caller]
fn assert_flat(fill: Change<'_>, change: Change<'_>) {
    let mut config = config();
    config.properties.insert("authorizer.class.name".into(), STANDARD_AUTHORIZER.into());
    config.properties.insert("super.users".into(), "User:admin;User:ANONYMOUS".into());
    let mut cluster = Cluster::with_config(config);
    cluster.join(1);
    let [small, large] = [0..100, 100..2_000].map(|numbers| {
        let request = change(numbers.end - 1);
        numbers.for_each(|number| commit(&mut cluster, &fill(number)));
        let _still_served = (cluster.state.image().clone(), cluster.follower.clone());
        allocation_counter::measure(|| commit(&mut cluster, &request)).bytes_total
    });
    assert!(large < 3 * small, "{small} bytes among 100, {large} bytes among 2,000");
}

fn create_topic(name: String) -> RequestBody {
    let topic =
        CreatableTopic { name, num_partitions: 1, replication_factor: 1, ..Default::default() };
    CreateTopicsRequest { topics: vec![topic], ..Default::default() }.into()
}

fn create_acl(topic: usize, user: usize) -> RequestBody {
    let creation = AclCreation {
        resource_type: ResourceType::Topic.code(),
        resource_name: topic.to_string(),
        principal: format!("User:{user}"),
        host: "*".into(),
        operation: Operation::Read.code(),
        permission_type: 3,
        ..Default::default()
    };
    CreateAclsRequest { creations: vec![creation], ..Default::default() }.into()
}

fn delete_acl(topic: usize, user: usize) -> RequestBody {
    let filter = DeleteAclsFilter {
        resource_type_filter: 1,
        resource_name_filter: Some(topic.to_string()),
        pattern_type_filter: 1,
        principal_filter: Some(format!("User:{user}")),
        host_filter: None,
        operation: 1,
        permission_type: 1,
        ..Default::default()
    };
    DeleteAclsRequest { filters: vec![filter], ..Default::default() }.into()
}

fn set_credential(name: String) -> RequestBody {
    let upsertion = ScramCredentialUpsertion {
        name,
        mechanism: 1,
        iterations: 4096,
        salt: vec![1; 4].into(),
        salted_password: vec![2; 32].into(),
        ..Default::default()
    };
    AlterUserScramCredentialsRequest { upsertions: vec![upsertion], ..Default::default() }.into()
}

fn set_quota(user: String) -> RequestBody {
    let entity =
        EntityData { entity_type: "user".into(), entity_name: Some(user), ..Default::default() };
    let op = OpData { key: "controller_mutation_rate".into(), value: 5.0, ..Default::default() };
    let entry = EntryData { entity: vec![entity], ops: vec![op], ..Default::default() };
    AlterClientQuotasRequest { entries: vec![entry], ..Default::default() }.into()
}

fn set_group_config(group: String) -> RequestBody {
    let config = AlterableConfig {
        name: "consumer.session.timeout.ms".into(),
        value: Some("50000".into()),
        ..Default::default()
    };
    let resource = AlterConfigsResource {
        resource_type: 32,
        resource_name: group,
        configs: vec![config],
        ..Default::default()
    };
    IncrementalAlterConfigsRequest { resources: vec![resource], ..Default::default() }.into()
}

#[test]
fn creating_a_topic_with_a_dot_is_flat() {
    assert_flat(&|n| create_topic(format!("old_{n}")), &|n| create_topic(format!("new.{n}")));
}

#[test]
fn creating_a_topic_is_flat_in_the_number_of_quotas() {
    assert_flat(&|n| set_quota(n.to_string()), &|n| create_topic(n.to_string()));
}

#[test]
fn acl_changes_are_flat_in_the_number_of_resources() {
    assert_flat(&|n| create_acl(n, 0), &|n| create_acl(n, 1));
    assert_flat(&|n| create_acl(n, 0), &|n| delete_acl(n, 0));
}

#[test]
fn acl_changes_are_flat_in_the_number_of_principals() {
    assert_flat(&|n| create_acl(0, n), &|n| create_acl(0, n + 10_000));
    assert_flat(&|n| create_acl(0, n), &|n| delete_acl(0, n));
}

#[test]
fn credential_changes_are_flat() {
    assert_flat(&|n| set_credential(n.to_string()), &|n| set_credential(format!("new-{n}")));
}

#[test]
fn quota_changes_are_flat() {
    assert_flat(&|n| set_quota(n.to_string()), &|n| set_quota(format!("new-{n}")));
}

#[test]
fn config_changes_are_flat() {
    assert_flat(&|n| set_group_config(n.to_string()), &|n| set_group_config(format!("new-{n}")));
}

#[test]
fn released_getters_follow_changes_and_leave_earlier_images() {
    let mut cluster = Cluster::of(&[1]);
    #[allow(deprecated)]
    let counts = |image: &ClusterImage| (image.quotas().len(), image.scram_credentials().len());
    assert_eq!(counts(&cluster.follower), (0, 0));
    let earlier = cluster.follower.clone();
    commit(&mut cluster, &set_quota("alice".into()));
    commit(&mut cluster, &set_credential("alice".into()));
    assert_eq!((counts(&earlier), counts(&cluster.follower)), ((0, 0), (1, 1)));
}
