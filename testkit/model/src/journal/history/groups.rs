//! The members, offsets and subscriptions of a group, as its clients saw them.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use protocol::{ApiKey, ErrorCode};

use super::{Call, PartitionId};
use crate::NodeId;
use crate::journal::{Assigned, ShareConfig};

/// Beyond this many members of a group, arbitrary ones are forgotten.
const MAX_MEMBERS: usize = 1000;

/// A member, until it leaves or learns that it was removed.
#[derive(Clone, Debug, Default)]
pub struct Member {
    pub client_id: String,
    /// The connection on which it was last seen.
    pub connection: Option<u64>,
    /// Whether it has joined, and no other member has replaced it.
    pub is_current: bool,
    /// Its partitions, once it has received them.
    pub assignment: Option<Vec<PartitionId>>,
    /// When it last received an assignment.
    pub assigned_at: Duration,
    /// The instance of the program that it belongs to, if that is known.
    pub instance: Option<String>,
}

impl Member {
    pub fn owns(&self, partition: &PartitionId) -> bool {
        self.assignment.as_ref().is_some_and(|owned| owned.contains(partition))
    }
}

#[derive(Clone, Debug, Default)]
pub struct Group {
    pub is_share: bool,
    /// The protocol type of a group that is not one of consumers, such as Kafka Connect's workers.
    pub protocol_type: Option<String>,
    pub share_config: Option<ShareConfig>,
    /// The broker that last served it.
    pub coordinator: Option<NodeId>,
    /// Its generation, or the highest member epoch.
    pub generation: Option<i32>,
    /// The offsets that it has committed or looked up.
    pub offsets: BTreeMap<PartitionId, i64>,
    /// The topics that its members were assigned, or have fetched through a share session.
    pub topics: BTreeSet<String>,
    pub members: BTreeMap<String, Member>,
}

impl Group {
    pub(super) fn add(&mut self, call: Call<'_>) {
        self.is_share |= call.session_epoch.is_some() || call.api == ApiKey::ShareGroupHeartbeat;
        self.share_config = call.share_config.or(self.share_config);
        self.protocol_type = call.protocol_type.clone().or(self.protocol_type.take());
        // The assignment of another protocol may happen to decode as partitions.
        let assignment = call.assignment.as_ref().filter(|_| self.protocol_type.is_none());
        self.topics.extend(assignment.into_iter().flatten().map(|it| it.topic.clone()));
        if call.session_epoch.is_some() {
            return self.topics.extend(call.partitions.iter().map(|it| it.topic.clone()));
        }
        // AddOffsetsToTxn goes to the coordinator of the transaction.
        if call.succeeded() && call.api != ApiKey::AddOffsetsToTxn {
            self.coordinator = call.entry.node;
        }
        if call.api == ApiKey::OffsetFetch {
            let returned = call.parts().filter(|it| it.is_acknowledged() && it.offset() >= 0);
            self.offsets.extend(returned.map(|it| (it.id(), it.offset())));
        }
        // A TxnOffsetCommit travels on the producer's connection.
        let member = call.member.as_deref().filter(|_| call.api != ApiKey::TxnOffsetCommit);
        if let Some(id) = member.filter(|id| !id.is_empty()) {
            self.on_member(id, call, assignment);
        }
    }

    fn on_member(&mut self, id: &str, call: Call<'_>, assignment: Option<&Vec<Assigned>>) {
        let mut member = self.members.remove(id).unwrap_or_default();
        if call.has_error(ErrorCode::UnknownMemberId) || (call.succeeded() && call.is_leave()) {
            return;
        }
        member.client_id = call.entry.client_id.clone().unwrap_or_default();
        member.connection = call.entry.connection;
        member.instance.clone_from(&call.entry.sender.instance);
        let joins = matches!(call.api, ApiKey::JoinGroup | ApiKey::SyncGroup);
        if call.succeeded() && (joins || call.is_member_heartbeat()) {
            // Every member of a classic group joins each generation.
            let is_new = call.api == ApiKey::JoinGroup && call.generation != self.generation;
            self.generation = call.generation.max(self.generation.filter(|_| !is_new));
            let topics = assignment.into_iter().flatten();
            let owned =
                topics.flat_map(|it| it.partitions.iter().map(|at| (it.topic.clone(), *at)));
            let owned: Vec<PartitionId> = owned.collect();
            for other in self.members.values_mut() {
                // A consumer that still has one of these partitions was removed without noticing.
                let overlaps = other.assignment.iter().flatten().any(|it| owned.contains(it));
                if is_new || (overlaps && !self.is_share) {
                    (other.is_current, other.assignment) = (false, None);
                }
            }
            member.assignment.take_if(|_| is_new);
            member.assignment = assignment.map(|_| owned).or(member.assignment);
            member.assigned_at = assignment.map_or(member.assigned_at, |_| call.entry.at());
            member.is_current = true;
        }
        if self.members.len() >= MAX_MEMBERS {
            self.members.pop_first();
        }
        self.members.insert(id.to_owned(), member);
    }
}
