//! A read-only copy of a shard's groups, for tools that watch a coordinator without a request.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use super::{Shard, Topics};
use crate::classic::ClassicGroup;
use crate::consumer::decode_assignment;
use crate::group::GroupKind;

/// A group of any type, including what is written but not yet replicated.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
#[non_exhaustive]
pub struct GroupView {
    /// The group id.
    pub id: String,
    /// Whether it is a share group. Its members can have partitions in common, and it has no offsets.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub is_share: bool,
    /// The state, as ListGroups names it.
    pub state: String,
    /// The generation, or the group epoch (KIP-848).
    pub generation: i32,
    /// The members, sorted by id.
    pub members: Vec<MemberView>,
    /// The committed offsets by topic and partition, without those of open transactions.
    pub offsets: BTreeMap<String, BTreeMap<i32, i64>>,
}

/// A member of a group.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
#[non_exhaustive]
pub struct MemberView {
    /// The member id.
    pub id: String,
    /// `client.id`.
    pub client_id: String,
    /// `group.instance.id`.
    pub instance_id: Option<String>,
    /// The topics and partitions that it owns. `None` if its assignment is not a consumer's.
    pub assignment: Option<Vec<(String, i32)>>,
}

impl Shard {
    /// The groups, sorted by id.
    pub fn group_views(&self, topics: &dyn Topics) -> impl Iterator<Item = GroupView> {
        self.groups.iter().map(move |(id, group)| {
            let (generation, members) = match &group.kind {
                GroupKind::Classic(group) => (group.generation, classic_members(group)),
                GroupKind::Consumer(group) => group.epoch_and_members(topics),
                GroupKind::Share(group) => group.epoch_and_members(topics),
            };
            let offsets = self.offsets.of_group(id).into_iter().flatten().map(|(topic, all)| {
                (topic.to_string(), all.iter().map(|(index, it)| (*index, it.offset)).collect())
            });
            GroupView {
                id: id.to_string(),
                is_share: group.as_share().is_some(),
                state: group.state_name().to_owned(),
                generation,
                members,
                offsets: offsets.collect(),
            }
        })
    }
}

fn classic_members(group: &ClassicGroup) -> Vec<MemberView> {
    let members = group.members().map(|member| {
        let decoded = group.is_consumer().then(|| decode_assignment(&member.assignment));
        let assignment = decoded.flatten().map(|decoded| {
            let topics = decoded.assigned_partitions.iter();
            topics.flat_map(|it| it.partitions.iter().map(|at| (it.topic.clone(), *at))).collect()
        });
        MemberView {
            id: member.id.to_string(),
            client_id: member.client_id.clone(),
            instance_id: member.instance_id.clone(),
            assignment,
        }
    });
    members.collect()
}
