//! The `__consumer_offsets` records of share groups, and their constructors.

use bytes::Bytes;
use protocol::messages::share_group_current_member_assignment_value::TopicPartitions;
use protocol::messages::share_group_state_partition_metadata_value::{
    TopicInfo, TopicPartitionsInfo,
};
use protocol::messages::share_group_target_assignment_member_value::TopicPartition;
use protocol::messages::{
    ShareGroupCurrentMemberAssignmentKey, ShareGroupCurrentMemberAssignmentValue,
    ShareGroupMemberMetadataKey, ShareGroupMemberMetadataValue, ShareGroupMetadataKey,
    ShareGroupMetadataValue, ShareGroupStatePartitionMetadataKey,
    ShareGroupStatePartitionMetadataValue, ShareGroupTargetAssignmentMemberKey,
    ShareGroupTargetAssignmentMemberValue, ShareGroupTargetAssignmentMetadataKey,
    ShareGroupTargetAssignmentMetadataValue,
};
use protocol::{Message, Uuid};

use super::group::{Member, StatePartitions};
use crate::assignor::Partitions;
use crate::record::{Key, RecordError, Value, decode_value, prefixed, records, split};
use crate::shard::Topics;

records! {
    /// The key and value of a share group's record. A `None` value is a tombstone.
    #[non_exhaustive]
    pub enum ShareRecord;
    /// A member and its subscription.
    MemberMetadata(ShareGroupMemberMetadataKey.group_id, ShareGroupMemberMetadataValue) = 10;
    /// The group epoch.
    Metadata(ShareGroupMetadataKey.group_id, ShareGroupMetadataValue) = 11;
    /// The epoch of the target assignment.
    TargetAssignmentMetadata(ShareGroupTargetAssignmentMetadataKey.group_id, ShareGroupTargetAssignmentMetadataValue) = 12;
    /// The target assignment of one member.
    TargetAssignmentMember(ShareGroupTargetAssignmentMemberKey.group_id, ShareGroupTargetAssignmentMemberValue) = 13;
    /// The current assignment of one member.
    CurrentMemberAssignment(ShareGroupCurrentMemberAssignmentKey.group_id, ShareGroupCurrentMemberAssignmentValue) = 14;
    /// The partitions that have state in the share coordinator.
    StatePartitionMetadata(ShareGroupStatePartitionMetadataKey.group_id, ShareGroupStatePartitionMetadataValue) = 15;
}

impl Value for ShareGroupMemberMetadataValue {}
impl Value for ShareGroupMetadataValue {}
impl Value for ShareGroupTargetAssignmentMetadataValue {}
impl Value for ShareGroupTargetAssignmentMemberValue {}
impl Value for ShareGroupCurrentMemberAssignmentValue {}
impl Value for ShareGroupStatePartitionMetadataValue {}

/// Builds the records of the group with this id. `None` makes a tombstone.
#[derive(Clone, Copy)]
pub(super) struct Records<'a>(pub &'a str);

impl Records<'_> {
    pub(super) fn member(self, id: &str, member: Option<&Member>) -> ShareRecord {
        let key = ShareGroupMemberMetadataKey { group_id: self.0.into(), member_id: id.into() };
        let value = member.map(|member| ShareGroupMemberMetadataValue {
            rack_id: member.rack_id.clone(),
            client_id: member.client_id.clone(),
            client_host: member.client_host.clone(),
            subscribed_topic_names: member.topics.iter().cloned().collect(),
            ..Default::default()
        });
        ShareRecord::MemberMetadata(key, value)
    }

    pub(super) fn epoch(self, epoch_and_hash: Option<(i32, i64)>) -> ShareRecord {
        let value = epoch_and_hash.map(|(epoch, metadata_hash)| ShareGroupMetadataValue {
            epoch,
            metadata_hash,
            ..Default::default()
        });
        ShareRecord::Metadata(ShareGroupMetadataKey { group_id: self.0.into() }, value)
    }

    pub(super) fn target_epoch(self, epoch_and_time_ms: Option<(i32, i64)>) -> ShareRecord {
        let key = ShareGroupTargetAssignmentMetadataKey { group_id: self.0.into() };
        let value = epoch_and_time_ms.map(|(epoch, ms)| ShareGroupTargetAssignmentMetadataValue {
            assignment_epoch: epoch,
            assignment_timestamp: ms,
            ..Default::default()
        });
        ShareRecord::TargetAssignmentMetadata(key, value)
    }

    pub(super) fn target(self, id: &str, target: Option<&Partitions>) -> ShareRecord {
        let key =
            ShareGroupTargetAssignmentMemberKey { group_id: self.0.into(), member_id: id.into() };
        let value = target.map(|target| ShareGroupTargetAssignmentMemberValue {
            topic_partitions: listed(target, |topic_id, partitions| TopicPartition {
                topic_id,
                partitions,
                ..Default::default()
            }),
            ..Default::default()
        });
        ShareRecord::TargetAssignmentMember(key, value)
    }

    pub(super) fn current(self, id: &str, member: Option<&Member>) -> ShareRecord {
        let key =
            ShareGroupCurrentMemberAssignmentKey { group_id: self.0.into(), member_id: id.into() };
        // The member state is always 0, which means stable.
        let value =
            member.map(|member| ShareGroupCurrentMemberAssignmentValue {
                member_epoch: member.epoch,
                previous_member_epoch: member.previous_epoch,
                assigned_partitions: listed(&member.assigned, |topic_id, partitions| {
                    TopicPartitions { topic_id, partitions, ..Default::default() }
                }),
                ..Default::default()
            });
        ShareRecord::CurrentMemberAssignment(key, value)
    }

    pub(super) fn state(self, state: &StatePartitions, topics: &dyn Topics) -> ShareRecord {
        let name = |id| topics.topic_name(id).unwrap_or_default();
        let info = |topic_id, partitions| TopicPartitionsInfo {
            topic_id,
            topic_name: name(topic_id),
            partitions,
            ..Default::default()
        };
        let deleting = state.deleting.iter().map(|id| TopicInfo {
            topic_id: *id,
            topic_name: name(*id),
            ..Default::default()
        });
        let value = ShareGroupStatePartitionMetadataValue {
            initializing_topics: listed(&state.initializing, info),
            initialized_topics: listed(&state.initialized, info),
            deleting_topics: deleting.collect(),
            ..Default::default()
        };
        ShareRecord::StatePartitionMetadata(self.state_key(), Some(value))
    }

    /// A member's tombstones in replay order.
    pub(super) fn remove_member(self, id: &str) -> [ShareRecord; 3] {
        [self.current(id, None), self.target(id, None), self.member(id, None)]
    }

    /// The tombstones of a group without members, in replay order.
    pub(super) fn remove_group(self) -> [ShareRecord; 3] {
        let state = ShareRecord::StatePartitionMetadata(self.state_key(), None);
        [self.target_epoch(None), state, self.epoch(None)]
    }

    fn state_key(self) -> ShareGroupStatePartitionMetadataKey {
        ShareGroupStatePartitionMetadataKey { group_id: self.0.into() }
    }
}

/// Converts partitions to the per-topic entries of a record or response.
pub(super) fn listed<T>(partitions: &Partitions, entry: impl Fn(Uuid, Vec<i32>) -> T) -> Vec<T> {
    partitions.iter().map(|(topic, all)| entry(*topic, all.iter().copied().collect())).collect()
}
