//! Operations common to classic, consumer and share groups.

use std::collections::BTreeMap;
use std::sync::Arc;

use protocol::{ErrorCode, Offset};

use crate::classic::ClassicGroup;
use crate::consumer::ConsumerGroup;
use crate::record::Record;
use crate::share::ShareGroup;

/// The groups of a shard by id.
pub(crate) type Groups = BTreeMap<Arc<str>, Group>;

/// A group. It exists if the log holds its metadata or offsets, or if a member is about to join.
#[derive(Debug)]
pub(crate) struct Group {
    /// The offset of the last record written or replayed for the group, its offsets included.
    pub written: Option<Offset>,
    /// Protocol-specific state.
    pub kind: GroupKind,
}

/// The protocol of a group, with its state.
#[derive(Debug)]
pub(crate) enum GroupKind {
    /// Uses JoinGroup and SyncGroup, or only stores offsets.
    Classic(ClassicGroup),
    /// Uses ConsumerGroupHeartbeat (KIP-848).
    Consumer(ConsumerGroup),
    /// Uses ShareGroupHeartbeat (KIP-932), and has no committed offsets.
    Share(ShareGroup),
}

impl Group {
    pub(crate) fn classic(group: ClassicGroup) -> Group {
        Group { written: None, kind: GroupKind::Classic(group) }
    }

    pub(crate) fn consumer(group: ConsumerGroup) -> Group {
        Group { written: None, kind: GroupKind::Consumer(group) }
    }

    pub(crate) fn as_classic(&self) -> Option<&ClassicGroup> {
        match &self.kind {
            GroupKind::Classic(group) => Some(group),
            GroupKind::Consumer(_) | GroupKind::Share(_) => None,
        }
    }

    pub(crate) fn as_classic_mut(&mut self) -> Option<&mut ClassicGroup> {
        match &mut self.kind {
            GroupKind::Classic(group) => Some(group),
            GroupKind::Consumer(_) | GroupKind::Share(_) => None,
        }
    }

    pub(crate) fn as_consumer(&self) -> Option<&ConsumerGroup> {
        match &self.kind {
            GroupKind::Consumer(group) => Some(group),
            GroupKind::Classic(_) | GroupKind::Share(_) => None,
        }
    }

    pub(crate) fn as_consumer_mut(&mut self) -> Option<&mut ConsumerGroup> {
        match &mut self.kind {
            GroupKind::Consumer(group) => Some(group),
            GroupKind::Classic(_) | GroupKind::Share(_) => None,
        }
    }

    pub(crate) fn as_share(&self) -> Option<&ShareGroup> {
        match &self.kind {
            GroupKind::Share(group) => Some(group),
            GroupKind::Classic(_) | GroupKind::Consumer(_) => None,
        }
    }

    /// The group type reported by ListGroups.
    pub(crate) fn type_name(&self) -> &'static str {
        match &self.kind {
            GroupKind::Classic(_) => "classic",
            GroupKind::Consumer(_) => "consumer",
            GroupKind::Share(_) => "share",
        }
    }

    /// The group state reported by ListGroups.
    pub(crate) fn state_name(&self) -> &'static str {
        match &self.kind {
            GroupKind::Classic(group) => group.state_name(),
            GroupKind::Consumer(group) => group.state_name(),
            GroupKind::Share(group) => group.state_name(),
        }
    }

    /// The protocol type: "consumer" for consumers, empty for a group that only stores offsets.
    pub(crate) fn protocol_type(&self) -> &str {
        match &self.kind {
            GroupKind::Classic(group) => group.protocol_type(),
            GroupKind::Consumer(_) => "consumer",
            GroupKind::Share(_) => "share",
        }
    }

    /// Whether the group has no members.
    pub(crate) fn is_empty(&self) -> bool {
        match &self.kind {
            GroupKind::Classic(group) => group.is_empty(),
            GroupKind::Consumer(group) => group.is_empty(),
            GroupKind::Share(group) => group.members.is_empty(),
        }
    }

    /// Whether any member subscribes to the topic. An undecodable subscription matches all topics.
    pub(crate) fn is_subscribed_to(&self, topic: &str) -> bool {
        match &self.kind {
            GroupKind::Classic(group) => group.is_subscribed_to(topic),
            GroupKind::Consumer(group) => group.is_subscribed_to(topic),
            GroupKind::Share(group) => group.subscribed_topics().contains(topic),
        }
    }

    /// Tombstones for the group's metadata, excluding its offsets. A share group has none here: it
    /// never expires, and DeleteGroups deletes its state first.
    pub(crate) fn tombstones(&self, id: &str) -> Vec<Record> {
        match &self.kind {
            GroupKind::Classic(group) => group.tombstones(id),
            GroupKind::Consumer(group) => group.tombstones(id),
            GroupKind::Share(_) => Vec::new(),
        }
    }

    /// Whether the group may be deleted.
    pub(crate) fn check_delete(&self) -> Result<(), ErrorCode> {
        if self.is_empty() { Ok(()) } else { Err(ErrorCode::NonEmptyGroup) }
    }
}
