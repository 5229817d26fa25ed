//! A consumer group member's subscription, assignment and reconciliation state.

use std::collections::{BTreeMap, BTreeSet};

use protocol::Uuid;
use protocol::messages::consumer_group_current_member_assignment_value::TopicPartitions;
use protocol::messages::consumer_group_member_metadata_value::ClassicMemberMetadata;
use protocol::messages::{
    ConsumerGroupCurrentMemberAssignmentValue, ConsumerGroupMemberMetadataValue,
};

use crate::assignor::Partitions;

/// Owned partitions with the epoch at which each was assigned (KIP-1251). The inner maps are never
/// empty.
pub(super) type Owned = BTreeMap<Uuid, BTreeMap<i32, i32>>;

/// The epoch sent to leave permanently. Also marks a member whose assignment was tombstoned.
pub(super) const LEAVE_EPOCH: i32 = -1;
/// The epoch of a static member that has left temporarily.
pub(super) const LEAVE_STATIC_EPOCH: i32 = -2;

/// A member's reconciliation state (KIP-848).
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub(crate) enum MemberState {
    /// The member owns the full assignment for its epoch.
    #[default]
    Stable,
    /// The member has not yet acknowledged a revocation.
    UnrevokedPartitions,
    /// The member awaits partitions that others have not yet revoked.
    UnreleasedPartitions,
    /// A state written by another release.
    Unknown(i8),
}

impl MemberState {
    fn from_i8(value: i8) -> MemberState {
        match value {
            0 => MemberState::Stable,
            1 => MemberState::UnrevokedPartitions,
            2 => MemberState::UnreleasedPartitions,
            other => MemberState::Unknown(other),
        }
    }

    fn to_i8(self) -> i8 {
        match self {
            MemberState::Stable => 0,
            MemberState::UnrevokedPartitions => 1,
            MemberState::UnreleasedPartitions => 2,
            MemberState::Unknown(value) => value,
        }
    }
}

/// A member's state. Apart from soft state, it is persisted.
#[derive(Clone, PartialEq, Debug)]
pub(crate) struct Member {
    /// The member epoch, which is the generation for a classic member.
    pub epoch: i32,
    /// The previous epoch, accepted in case the response with the new one was lost.
    pub previous_epoch: i32,
    /// The reconciliation state.
    pub state: MemberState,
    /// `group.instance.id` of a static member.
    pub instance_id: Option<String>,
    /// `client.rack`
    pub rack_id: Option<String>,
    /// `client.id`
    pub client_id: String,
    /// The client address in Kafka's format.
    pub client_host: String,
    /// Topics subscribed by name.
    pub topics: BTreeSet<String>,
    /// The subscribed regular expression, or empty.
    pub regex: String,
    /// The time allowed for revoking partitions, or -1 if never set.
    pub rebalance_timeout_ms: i32,
    /// The requested assignor.
    pub server_assignor: Option<String>,
    /// Set if the member uses the classic protocol.
    pub classic: Option<ClassicMemberMetadata>,
    /// Partitions that the member may consume.
    pub assigned: Owned,
    /// Partitions pending revocation.
    pub revoking: Owned,
    /// Soft state: whether the client may not know `assigned`. Set by a change and by loading, and
    /// recomputed whenever the client reports its owned partitions.
    pub unacknowledged: bool,
    /// Soft state: the client's last report of its owned partitions, which are none when it joins.
    /// Unknown after loading.
    pub reported: Option<Partitions>,
}

impl Default for Member {
    fn default() -> Member {
        Member {
            epoch: 0,
            previous_epoch: 0,
            state: MemberState::Stable,
            instance_id: None,
            rack_id: None,
            client_id: String::new(),
            client_host: String::new(),
            topics: BTreeSet::new(),
            regex: String::new(),
            rebalance_timeout_ms: -1,
            server_assignor: None,
            classic: None,
            assigned: Owned::new(),
            revoking: Owned::new(),
            unacknowledged: false,
            reported: Some(Partitions::new()),
        }
    }
}

impl Member {
    /// Whether the member is stable at `target_epoch`.
    pub(super) fn is_reconciled_to(&self, target_epoch: i32) -> bool {
        self.state == MemberState::Stable && self.epoch == target_epoch
    }

    /// Whether the member uses the classic protocol.
    pub(super) fn is_classic(&self) -> bool {
        self.classic.is_some()
    }

    /// Partitions that are assigned or pending revocation, and so unavailable to other members.
    pub(super) fn holds(&self) -> impl Iterator<Item = (Uuid, i32)> + '_ {
        self.assigned.iter().chain(&self.revoking).flat_map(|(topic, partitions)| {
            partitions.keys().map(move |partition| (*topic, *partition))
        })
    }

    /// Sets the epoch. Even if it is unchanged, the former previous epoch is no longer accepted.
    pub(super) fn advance_to(&mut self, epoch: i32) {
        self.previous_epoch = self.epoch;
        self.epoch = epoch;
    }

    /// Treats all partitions as assigned at epoch 0, so that a returning static member owns them
    /// from its first epoch.
    pub(super) fn reset_assignment_epochs(&mut self) {
        for epoch in self.assigned.values_mut().flat_map(|partitions| partitions.values_mut()) {
            *epoch = 0;
        }
    }

    /// Applies a `ConsumerGroupMemberMetadata` record.
    pub(super) fn update_metadata(&mut self, value: &ConsumerGroupMemberMetadataValue) {
        self.instance_id.clone_from(&value.instance_id);
        self.rack_id.clone_from(&value.rack_id);
        self.client_id.clone_from(&value.client_id);
        self.client_host.clone_from(&value.client_host);
        self.topics = value.subscribed_topic_names.iter().cloned().collect();
        self.regex = value.subscribed_topic_regex.clone().unwrap_or_default();
        self.rebalance_timeout_ms = value.rebalance_timeout_ms;
        self.server_assignor.clone_from(&value.server_assignor);
        self.classic.clone_from(&value.classic_member_metadata);
    }

    /// Builds the `ConsumerGroupMemberMetadata` value.
    pub(super) fn metadata_value(&self) -> ConsumerGroupMemberMetadataValue {
        ConsumerGroupMemberMetadataValue {
            instance_id: self.instance_id.clone(),
            rack_id: self.rack_id.clone(),
            client_id: self.client_id.clone(),
            client_host: self.client_host.clone(),
            subscribed_topic_names: self.topics.iter().cloned().collect(),
            subscribed_topic_regex: Some(self.regex.clone()),
            rebalance_timeout_ms: self.rebalance_timeout_ms,
            server_assignor: self.server_assignor.clone(),
            classic_member_metadata: self.classic.clone(),
            ..Default::default()
        }
    }

    /// Applies a `ConsumerGroupCurrentMemberAssignment` record.
    pub(super) fn update_assignment(&mut self, value: &ConsumerGroupCurrentMemberAssignmentValue) {
        self.epoch = value.member_epoch;
        self.previous_epoch = value.previous_member_epoch;
        self.state = MemberState::from_i8(value.state);
        let assigned = owned(&value.assigned_partitions, value.member_epoch);
        self.unacknowledged |= partitions_of(&assigned) != partitions_of(&self.assigned);
        self.assigned = assigned;
        self.revoking = owned(&value.partitions_pending_revocation, value.member_epoch);
    }

    /// Builds the `ConsumerGroupCurrentMemberAssignment` value.
    pub(super) fn assignment_value(&self) -> ConsumerGroupCurrentMemberAssignmentValue {
        ConsumerGroupCurrentMemberAssignmentValue {
            member_epoch: self.epoch,
            previous_member_epoch: self.previous_epoch,
            state: self.state.to_i8(),
            assigned_partitions: topic_partitions(&self.assigned),
            partitions_pending_revocation: topic_partitions(&self.revoking),
            ..Default::default()
        }
    }

    /// Applies the current assignment's tombstone, which precedes the member's removal.
    pub(super) fn clear_assignment(&mut self) {
        self.epoch = LEAVE_EPOCH;
        self.previous_epoch = LEAVE_EPOCH;
        self.assigned.clear();
        self.revoking.clear();
    }
}

/// Records from before KIP-1251 have no assignment epochs, so these default to the member epoch.
fn owned(topics: &[TopicPartitions], member_epoch: i32) -> Owned {
    let mut owned = Owned::new();
    for topic in topics {
        let epochs = topic.assignment_epochs.as_deref().unwrap_or_default();
        let of_topic: &mut BTreeMap<i32, i32> = owned.entry(topic.topic_id).or_default();
        for (at, partition) in topic.partitions.iter().enumerate() {
            of_topic.insert(*partition, epochs.get(at).copied().unwrap_or(member_epoch));
        }
    }
    owned.retain(|_, partitions| !partitions.is_empty());
    owned
}

fn topic_partitions(owned: &Owned) -> Vec<TopicPartitions> {
    owned
        .iter()
        .map(|(topic, partitions)| TopicPartitions {
            topic_id: *topic,
            partitions: partitions.keys().copied().collect(),
            assignment_epochs: Some(partitions.values().copied().collect()),
            ..Default::default()
        })
        .collect()
}

/// The partitions without their epochs.
pub(super) fn partitions_of(owned: &Owned) -> Partitions {
    owned.iter().map(|(topic, of_topic)| (*topic, of_topic.keys().copied().collect())).collect()
}

/// Tags every partition with the same assignment epoch.
pub(super) fn owned_since(partitions: &Partitions, epoch: i32) -> Owned {
    partitions
        .iter()
        .map(|(topic, of_topic)| (*topic, of_topic.iter().map(|at| (*at, epoch)).collect()))
        .collect()
}
