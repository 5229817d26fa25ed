//! Removes from a response what its client may not describe, and reduces the authorized operations
//! to those of the client. Nothing is logged, because the client did not name these resources.

use protocol::messages::consumer_group_describe_response::DescribedGroup;
use protocol::messages::share_group_describe_response::DescribedGroup as DescribedShareGroup;
use protocol::{ErrorCode, ResponseBody};
use security::acl::ResourceType::{Group, Topic, TransactionalId};
use security::acl::{Access, Operation};

use crate::core::metadata_cache::MetadataCache;
use crate::handlers::operations;

const HIDDEN_TOPIC: &str = "the group consumes a topic that you may not describe";

pub(super) fn filter(access: &Access, metadata: &MetadataCache, response: &mut ResponseBody) {
    let is_visible = |kind, name: &str| access.allows(Operation::Describe, kind, name);
    match response {
        ResponseBody::ListGroups(response) => {
            response.groups.retain(|group| is_visible(Group, &group.group_id));
        }
        ResponseBody::DescribeGroups(response) => {
            for group in &mut response.groups {
                operations::restrict(
                    &mut group.authorized_operations,
                    access,
                    Group,
                    &group.group_id,
                );
            }
        }
        ResponseBody::ConsumerGroupDescribe(response) => {
            response.groups.iter_mut().for_each(|group| filter_consumer_group(access, group));
        }
        ResponseBody::ShareGroupDescribe(response) => {
            response.groups.iter_mut().for_each(|group| filter_share_group(access, group));
        }
        ResponseBody::DescribeShareGroupOffsets(response) => {
            for group in &mut response.groups {
                group.topics.retain(|topic| is_visible(Topic, &topic.topic_name));
            }
        }
        ResponseBody::OffsetFetch(response) => {
            response.topics.retain(|topic| is_visible(Topic, &topic.name));
            for group in &mut response.groups {
                group.topics.retain(|topic| match metadata.image.topic_name(topic.topic_id) {
                    Some(name) => is_visible(Topic, name),
                    None => is_visible(Topic, &topic.name),
                });
            }
        }
        ResponseBody::ListTransactions(response) => {
            let transactions = &mut response.transaction_states;
            transactions.retain(|one| is_visible(TransactionalId, &one.transactional_id));
        }
        ResponseBody::DescribeTransactions(response) => {
            for transaction in &mut response.transaction_states {
                transaction.topics.retain(|topic| is_visible(Topic, &topic.topic));
            }
        }
        ResponseBody::DescribeCluster(response) => {
            operations::restrict_cluster(&mut response.cluster_authorized_operations, access);
        }
        _ => {}
    }
}

/// A group fails as a whole if any member is assigned a topic that the client may not describe.
fn filter_consumer_group(access: &Access, group: &mut DescribedGroup) {
    let members = group.members.iter();
    let assignments = members.flat_map(|member| [&member.assignment, &member.target_assignment]);
    let is_visible = assignments
        .flat_map(|assignment| &assignment.topic_partitions)
        .all(|topic| access.allows(Operation::Describe, Topic, &topic.topic_name));
    if is_visible {
        operations::restrict(&mut group.authorized_operations, access, Group, &group.group_id);
    } else {
        *group = DescribedGroup {
            group_id: std::mem::take(&mut group.group_id),
            error_code: ErrorCode::TopicAuthorizationFailed.code(),
            error_message: Some(HIDDEN_TOPIC.to_owned()),
            ..Default::default()
        };
    }
}

/// Like [`filter_consumer_group`]. A member of a share group has no target assignment.
fn filter_share_group(access: &Access, group: &mut DescribedShareGroup) {
    let mut topics = group.members.iter().flat_map(|member| &member.assignment.topic_partitions);
    if topics.all(|topic| access.allows(Operation::Describe, Topic, &topic.topic_name)) {
        operations::restrict(&mut group.authorized_operations, access, Group, &group.group_id);
    } else {
        *group = DescribedShareGroup {
            group_id: std::mem::take(&mut group.group_id),
            error_code: ErrorCode::TopicAuthorizationFailed.code(),
            error_message: Some(HIDDEN_TOPIC.to_owned()),
            ..Default::default()
        };
    }
}
