//! Topic and partition metadata: replicas, ISR, leader and epochs. [`PartitionImage::apply_change`]
//! bumps the partition epoch on every change and the leader epoch on every election (INV-I10).

use std::collections::BTreeMap;
use std::sync::Arc;

use protocol::types::{LeaderEpoch, NodeId, Offset, PartitionEpoch, TopicId, Uuid};
use replication::Deletions;

use super::directory_id;
use crate::records::{self, Partition, PartitionChange, typed_nodes};

/// Whether the leader is still recovering from an unclean election (C05).
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum LeaderRecoveryState {
    /// The ordinary state.
    #[default]
    Recovered,
    /// Elected uncleanly. The ISR cannot expand until the leader reports recovery.
    Recovering,
}

impl LeaderRecoveryState {
    /// The wire value.
    pub fn code(self) -> i8 {
        match self {
            LeaderRecoveryState::Recovered => 0,
            LeaderRecoveryState::Recovering => 1,
        }
    }

    /// From the wire value; `None` for anything but 0 and 1.
    pub fn from_code(code: i8) -> Option<Self> {
        match code {
            0 => Some(LeaderRecoveryState::Recovered),
            1 => Some(LeaderRecoveryState::Recovering),
            _ => None,
        }
    }
}

/// One partition.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct PartitionImage {
    /// Its replicas; the first is the preferred leader.
    pub replicas: Vec<NodeId>,
    /// Each replica's log directory or a reserved [`directory_id`], in the order of `replicas`.
    pub directories: Vec<Uuid>,
    /// In-sync replicas, which hold all committed records. Can be empty only with eligible leader
    /// replicas enabled or after the last member lost its log. The partition then has no leader.
    pub isr: Vec<NodeId>,
    /// Replicas that left the ISR as it fell below `min.insync.replicas` and so still hold all
    /// committed records (C06). Sorted by id.
    pub eligible_leader_replicas: Vec<NodeId>,
    /// The last leader of a partition whose ISR is empty; empty otherwise (C06). If that replica
    /// lost its log, the other replicas instead (C09).
    pub last_known_elr: Vec<NodeId>,
    /// Whether `last_known_elr` is the last leader, and each of its registrations since has shown that
    /// it lost no write (C09).
    pub is_last_leader_intact: bool,
    /// Replicas being added by a reassignment (C07).
    pub adding_replicas: Vec<NodeId>,
    /// Replicas being removed by a reassignment.
    pub removing_replicas: Vec<NodeId>,
    /// The leader, or [`NodeId::NONE`].
    pub leader: NodeId,
    /// Incremented by every election.
    pub leader_epoch: LeaderEpoch,
    /// Incremented by every change.
    pub partition_epoch: PartitionEpoch,
    /// Whether the leader is recovering from an unclean election.
    pub leader_recovery_state: LeaderRecoveryState,
    /// The committed deletions of records; `None` until a controller records them (I02).
    pub deletions: Option<Deletions>,
}

impl PartitionImage {
    /// Whether the partition has a leader.
    pub fn has_leader(&self) -> bool {
        self.leader != NodeId::NONE
    }

    /// The first replica; [`NodeId::NONE`] without replicas.
    pub fn preferred_leader(&self) -> NodeId {
        self.replicas.first().copied().unwrap_or(NodeId::NONE)
    }

    /// Whether the first replica leads.
    pub fn has_preferred_leader(&self) -> bool {
        self.leader == self.preferred_leader()
    }

    /// Whether an election would rely on `node`'s log: it is in the ISR or the ELR, or is the last
    /// known leader.
    pub fn relies_on(&self, node: NodeId) -> bool {
        let sets = [&self.isr, &self.eligible_leader_replicas, &self.last_known_elr];
        sets.iter().any(|set| set.contains(&node))
    }

    /// The last leader of a partition whose ISR is empty, unless it may have lost a write (C09).
    pub fn intact_last_leader(&self) -> Option<NodeId> {
        self.last_known_elr.first().copied().filter(|_| self.is_last_leader_intact)
    }

    /// Whether no replica can be elected without a look at the logs, but some may have records (C09).
    pub fn needs_comparison(&self) -> bool {
        self.isr.is_empty()
            && self.eligible_leader_replicas.is_empty()
            && !self.last_known_elr.is_empty()
    }

    /// If there is no leader, the replicas that are known to have every committed record.
    pub fn awaited_complete_replicas(&self) -> Vec<NodeId> {
        let is_complete = |id: &NodeId| {
            self.isr.contains(id)
                || self.eligible_leader_replicas.contains(id)
                || self.intact_last_leader() == Some(*id)
        };
        self.replicas.iter().copied().filter(|id| !self.has_leader() && is_complete(id)).collect()
    }

    /// Whether a reassignment is in progress.
    pub fn is_reassigning(&self) -> bool {
        !self.adding_replicas.is_empty() || !self.removing_replicas.is_empty()
    }

    /// The log directory of the replica on `node`, or [`directory_id::MIGRATING`] if there is no
    /// such replica or no assignment.
    pub fn directory_of(&self, node: NodeId) -> Uuid {
        let position = self.replicas.iter().position(|replica| *replica == node);
        let assigned = position.and_then(|at| self.directories.get(at).copied());
        assigned.unwrap_or(directory_id::MIGRATING)
    }

    /// The deletions to record in the next change. If there are none yet, only those of later leader
    /// epochs are certain to be recorded.
    pub(crate) fn next_deletions(&self) -> Deletions {
        let since = LeaderEpoch(self.leader_epoch.get() + 1);
        self.deletions.unwrap_or(Deletions { below: Offset::ZERO, since })
    }

    pub(crate) fn from_record(record: &Partition) -> Self {
        PartitionImage {
            replicas: typed_nodes(&record.replicas),
            directories: record.directories.iter().copied().map(Uuid::from).collect(),
            isr: typed_nodes(&record.isr),
            eligible_leader_replicas: typed_nodes(&record.eligible_leader_replicas),
            last_known_elr: typed_nodes(&record.last_known_elr),
            is_last_leader_intact: record.is_last_leader_intact,
            adding_replicas: typed_nodes(&record.adding_replicas),
            removing_replicas: typed_nodes(&record.removing_replicas),
            leader: NodeId(record.leader),
            leader_epoch: LeaderEpoch(record.leader_epoch),
            partition_epoch: PartitionEpoch(record.partition_epoch),
            leader_recovery_state: recovery_state(record.leader_recovery_state),
            deletions: record.deletions.map(Into::into),
        }
    }

    /// The record that recreates this partition.
    pub fn to_record(&self, topic_id: TopicId, partition: i32) -> Partition {
        Partition {
            topic_id: Some(topic_id.into()),
            partition,
            replicas: records::raw_nodes(&self.replicas),
            directories: self.directories.iter().copied().map(records::Id::from).collect(),
            isr: records::raw_nodes(&self.isr),
            eligible_leader_replicas: records::raw_nodes(&self.eligible_leader_replicas),
            last_known_elr: records::raw_nodes(&self.last_known_elr),
            is_last_leader_intact: self.is_last_leader_intact,
            adding_replicas: records::raw_nodes(&self.adding_replicas),
            removing_replicas: records::raw_nodes(&self.removing_replicas),
            leader: self.leader.get(),
            leader_epoch: self.leader_epoch.get(),
            partition_epoch: self.partition_epoch.get(),
            leader_recovery_state: i32::from(self.leader_recovery_state.code()),
            deletions: self.deletions.map(Into::into),
        }
    }

    /// Applies `change` and bumps the epochs (INV-I10).
    pub fn apply_change(&mut self, change: &PartitionChange) {
        let take = |list: &Option<records::NodeList>, into: &mut Vec<NodeId>| {
            if let Some(list) = list {
                *into = typed_nodes(&list.nodes);
            }
        };
        take(&change.replicas, &mut self.replicas);
        take(&change.isr, &mut self.isr);
        take(&change.eligible_leader_replicas, &mut self.eligible_leader_replicas);
        take(&change.last_known_elr, &mut self.last_known_elr);
        if change.last_known_elr.is_some() {
            self.is_last_leader_intact = change.is_last_leader_intact;
        }
        take(&change.adding_replicas, &mut self.adding_replicas);
        take(&change.removing_replicas, &mut self.removing_replicas);
        if let Some(directories) = &change.directories {
            self.directories = directories.ids.iter().copied().map(Uuid::from).collect();
        }
        if let Some(leader) = change.leader {
            self.leader = NodeId(leader);
            self.leader_epoch = LeaderEpoch(self.leader_epoch.get() + 1);
        }
        if change.deletions.is_some() || change.leader.is_some() {
            self.deletions = change.deletions.map(Into::into);
        }
        if let Some(state) = change.leader_recovery_state {
            self.leader_recovery_state = recovery_state(state);
        }
        self.partition_epoch = PartitionEpoch(self.partition_epoch.get() + 1);
    }
}

/// The controller writes only 0 and 1, so any other value is treated as recovered.
fn recovery_state(code: i32) -> LeaderRecoveryState {
    if code == 1 { LeaderRecoveryState::Recovering } else { LeaderRecoveryState::Recovered }
}

/// One topic.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct TopicImage {
    /// Its name, unique among the topics that exist.
    pub name: Arc<str>,
    /// The topic id, which is never reused (I01).
    pub id: TopicId,
    /// Its partitions by index.
    pub partitions: BTreeMap<i32, Arc<PartitionImage>>,
}
