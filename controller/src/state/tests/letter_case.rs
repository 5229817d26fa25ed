//! Topic names that differ only in case.

use protocol::messages::broker_registration_request::Feature;

use super::*;
use crate::image::CASE_INSENSITIVE_FEATURE;
use crate::records::RemoveTopic;

/// Creates the topics in one request, and returns the error message of each.
fn create(cluster: &mut Cluster, names: &[&str]) -> Vec<Option<String>> {
    let topics = names.iter().map(|name| CreatableTopic {
        name: (*name).to_owned(),
        num_partitions: 1,
        replication_factor: 1,
        ..Default::default()
    });
    let request = CreateTopicsRequest { topics: topics.collect(), ..Default::default() };
    cluster.send(7, request).topics.into_iter().map(|topic| topic.error_message).collect()
}

#[test]
fn case_matters_unless_a_broker_has_a_case_insensitive_volume() {
    let mut cluster = Cluster::of(&[1]);
    assert_eq!(create(&mut cluster, &["a", "A"]), [None, None]);

    let mut registration = Cluster::registration(2, 2);
    let feature = Feature { name: CASE_INSENSITIVE_FEATURE.into(), ..Default::default() };
    registration.features.push(feature);
    assert_eq!(cluster.send(4, registration).error_code, 0);
    cluster.fail_over();
    let errors = create(&mut cluster, &["orders", "Orders"]);
    let error = errors[1].as_deref().unwrap();
    assert_eq!(errors[0], None);
    assert!(error.starts_with("Topic 'Orders' collides with topic 'orders'"), "{error}");
    assert!(error.contains("broker 2 has a log directory on a case-insensitive volume"), "{error}");
    let names = ["ORDERS", "__Cluster_Metadata", "__CONSUMER_OFFSETS", "__Share_Group_State"];
    let errors = create(&mut cluster, &names);
    assert!(errors.iter().all(Option::is_some), "{errors:?}");
    assert_eq!(create(&mut cluster, &["__consumer_offsets"]), [None]);

    let topic_id = cluster.follower.topic_id("orders").map(Into::into);
    let records = cluster.state.decide(RemoveTopic { topic_id });
    cluster.follow(&records);
    assert_eq!(create(&mut cluster, &["Orders"]), [None]);
}
