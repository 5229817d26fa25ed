//! A share group's persisted state. Apart from soft state, it changes only through record replay.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use protocol::messages::ShareGroupStatePartitionMetadataValue;
use protocol::messages::share_group_state_partition_metadata_value::TopicPartitionsInfo;
use protocol::{Offset, Uuid};

use super::ShareRecord;
use crate::assignor::Partitions;
use crate::consumer::{FIRST_EPOCH, Replay};

/// A member of a share group.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub(crate) struct Member {
    /// The assignment epoch that the member has reached. Zero before its first assignment.
    pub(super) epoch: i32,
    /// The epoch before that, which the member still sends if it lost a response.
    pub(super) previous_epoch: i32,
    pub(super) assigned: Partitions,
    pub(super) rack_id: Option<String>,
    pub(crate) client_id: String,
    pub(super) client_host: String,
    /// The subscribed topic names, including nonexistent topics.
    pub(super) topics: BTreeSet<String>,
}

/// The partitions that have state in the share coordinator, or may have.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub(super) struct StatePartitions {
    /// Initialization was ordered, and its outcome is unknown. These are not assigned.
    pub initializing: Partitions,
    /// The state exists. Only AlterShareGroupOffsets initializes these again.
    pub initialized: Partitions,
    /// Topics whose deletion was ordered and has not succeeded. They are in neither other set.
    pub deleting: BTreeSet<Uuid>,
}

impl StatePartitions {
    fn of(value: &ShareGroupStatePartitionMetadataValue) -> StatePartitions {
        let of = |all: &[TopicPartitionsInfo]| {
            partitions_of(all.iter().map(|topic| (topic.topic_id, &topic.partitions)))
        };
        StatePartitions {
            initializing: of(&value.initializing_topics),
            initialized: of(&value.initialized_topics),
            deleting: value.deleting_topics.iter().map(|topic| topic.topic_id).collect(),
        }
    }

    pub(super) fn is_initialized(&self, topic: Uuid, partition: i32) -> bool {
        self.initialized.get(&topic).is_some_and(|all| all.contains(&partition))
    }

    /// The topics in any of the three sets.
    pub(super) fn topics(&self) -> BTreeSet<Uuid> {
        let with_partitions = self.initializing.keys().chain(self.initialized.keys());
        with_partitions.chain(&self.deleting).copied().collect()
    }

    /// Marks a partition as initializing, unless it is initialized.
    pub(super) fn start_initializing(&mut self, topic: Uuid, partition: i32) {
        if !self.is_initialized(topic, partition) {
            self.deleting.remove(&topic);
            self.initializing.entry(topic).or_default().insert(partition);
        }
    }

    /// Marks a partition as initialized, if it is still initializing.
    pub(super) fn finish_initializing(&mut self, topic: Uuid, partition: i32) {
        let Some(all) = self.initializing.get_mut(&topic) else { return };
        if all.remove(&partition) {
            self.initialized.entry(topic).or_default().insert(partition);
        }
        if all.is_empty() {
            self.initializing.remove(&topic);
        }
    }

    /// Removes a topic from all three sets.
    pub(super) fn remove(&mut self, topic: Uuid) {
        self.initializing.remove(&topic);
        self.initialized.remove(&topic);
        self.deleting.remove(&topic);
    }
}

/// A share group.
#[derive(Clone, PartialEq, Debug)]
pub(crate) struct ShareGroup {
    /// Incremented whenever the target assignment must be recomputed.
    pub(super) epoch: i32,
    /// A hash of the subscribed topics as they were at that epoch.
    pub(super) metadata_hash: i64,
    /// The epoch that the target assignment was computed for.
    pub(super) assignment_epoch: i32,
    /// The Unix time of the last assignment. Zero allows immediate recomputation.
    pub(super) assignment_timestamp_ms: i64,
    pub(super) target: BTreeMap<Arc<str>, Partitions>,
    pub(crate) members: BTreeMap<Arc<str>, Member>,
    pub(super) state: StatePartitions,
    /// The offset of the record that holds `state`.
    pub(super) state_offset: Offset,
    /// Soft state: the metadata version at which a heartbeat found the group epoch current and
    /// every subscribed partition initialized. Any record clears it.
    pub(super) checked: Option<u64>,
}

impl Default for ShareGroup {
    fn default() -> ShareGroup {
        ShareGroup {
            epoch: FIRST_EPOCH,
            metadata_hash: 0,
            assignment_epoch: FIRST_EPOCH,
            assignment_timestamp_ms: 0,
            target: BTreeMap::new(),
            members: BTreeMap::new(),
            state: StatePartitions::default(),
            state_offset: Offset::ZERO,
            checked: None,
        }
    }
}

impl ShareGroup {
    /// The names of the topics that any member subscribes to.
    pub(crate) fn subscribed_topics(&self) -> BTreeSet<&str> {
        self.members.values().flat_map(|member| &member.topics).map(String::as_str).collect()
    }

    /// `Empty` or `Stable`.
    pub(crate) fn state_name(&self) -> &'static str {
        if self.members.is_empty() { "Empty" } else { "Stable" }
    }
}

impl Replay for ShareGroup {
    type Record = ShareRecord;

    fn apply(&mut self, record: &ShareRecord) {
        self.checked = None;
        match record {
            ShareRecord::Metadata(_, None) => {}
            ShareRecord::Metadata(_, Some(value)) => {
                self.epoch = value.epoch;
                self.metadata_hash = value.metadata_hash;
            }
            ShareRecord::MemberMetadata(key, Some(value)) => {
                let member = self.members.entry(key.member_id.as_str().into()).or_default();
                member.rack_id.clone_from(&value.rack_id);
                member.client_id.clone_from(&value.client_id);
                member.client_host.clone_from(&value.client_host);
                member.topics = value.subscribed_topic_names.iter().cloned().collect();
            }
            ShareRecord::MemberMetadata(key, None) => {
                self.members.remove(key.member_id.as_str());
            }
            ShareRecord::TargetAssignmentMetadata(_, value) => {
                let value = value.as_ref();
                self.assignment_epoch = value.map_or(FIRST_EPOCH, |it| it.assignment_epoch);
                self.assignment_timestamp_ms = value.map_or(0, |it| it.assignment_timestamp);
            }
            ShareRecord::TargetAssignmentMember(key, Some(value)) => {
                let topics = value.topic_partitions.iter().map(|it| (it.topic_id, &it.partitions));
                self.target.insert(key.member_id.as_str().into(), partitions_of(topics));
            }
            ShareRecord::TargetAssignmentMember(key, None) => {
                self.target.remove(key.member_id.as_str());
            }
            ShareRecord::CurrentMemberAssignment(key, Some(value)) => {
                let member = self.members.entry(key.member_id.as_str().into()).or_default();
                member.epoch = value.member_epoch;
                member.previous_epoch = value.previous_member_epoch;
                let topics = value.assigned_partitions.iter();
                member.assigned = partitions_of(topics.map(|it| (it.topic_id, &it.partitions)));
            }
            // The member's own tombstone follows in the same batch.
            ShareRecord::CurrentMemberAssignment(_, None) => {}
            ShareRecord::StatePartitionMetadata(_, value) => {
                self.state = value.as_ref().map(StatePartitions::of).unwrap_or_default();
            }
        }
    }
}

fn partitions_of<'a>(topics: impl Iterator<Item = (Uuid, &'a Vec<i32>)>) -> Partitions {
    let mut all = Partitions::new();
    for (topic, partitions) in topics.filter(|(_, partitions)| !partitions.is_empty()) {
        all.entry(topic).or_default().extend(partitions);
    }
    all
}
