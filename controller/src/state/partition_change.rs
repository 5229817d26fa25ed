//! Builds the record that moves a partition to a target ISR, replica set and leader.
//!
//! 1. A reassignment completes if all its target replicas are in the ISR (C07).
//! 2. If the ISR is below `min.insync.replicas`, departing members become eligible leader replicas
//!    (ELR; C06, KIP-966).
//! 3. The leader stays if it can. Otherwise the first active replica in the ISR leads (C04), or in
//!    the ELR if the ISR is empty. Its log directory must be online (C08).
//! 4. Failing that, the replica that [`super::recovery`] chose is elected (C09), or an unclean election
//!    picks any replica, where enabled (C05). The leader then becomes the only ISR member, and is marked
//!    as recovering.
//! 5. Otherwise the partition has no leader.
//!
//! The leader epoch increases when the leader changes or replicas are removed, but not for a plain
//! ISR change or added replicas (C07, INV-I10).
//!
//! With ELR disabled the last ISR member stays, even if fenced, and can lead again (C03) unless it
//! lost its log. With ELR enabled that member moves to the ELR.
//!
//! Kafka's rules differ wherever the code consults [`Rules`].

use std::collections::BTreeSet;

use protocol::types::{NodeId, TopicId, Uuid};
use replication::Rules;
use replication::bugs::HistoricalBug;

use crate::collections::insert_all;
use crate::image::{ClusterImage, LeaderRecoveryState, PartitionImage, directory_id};
use crate::records::{Id, IdList, NodeList, PartitionChange};

/// The election strategy.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Election {
    /// Keep the leader if possible, otherwise choose from the ISR.
    Online,
    /// Choose the first replica if possible, otherwise like [`Election::Online`].
    Preferred,
    /// Like [`Election::Online`], but choose an out-of-sync replica if no ISR member is active.
    Unclean,
}

/// The target state of one partition change.
pub(super) struct PartitionChangeBuilder<'a> {
    partition: &'a PartitionImage,
    topic_id: TopicId,
    index: i32,
    pub rules: Rules,
    pub election: Election,
    pub target_isr: Vec<NodeId>,
    pub target_replicas: Vec<NodeId>,
    pub target_adding: Vec<NodeId>,
    pub target_removing: Vec<NodeId>,
    pub target_recovery: LeaderRecoveryState,
    target_elr: Vec<NodeId>,
    /// `min.insync.replicas` of the topic; `None` with eligible leader replicas off.
    pub min_isr: Option<usize>,
    /// The replica count that caps `min_isr`, if it is not that of the target.
    pub min_isr_cap: Option<usize>,
    /// A broker that shut down uncleanly and may have lost records (C06).
    pub unclean_shutdown: Option<NodeId>,
    /// A replica whose log was lost or replaced. It cannot be the last known leader (C09).
    pub lost_log: Option<NodeId>,
    /// The replica with the most complete log, to be elected if no member of the ISR or ELR can be (C09).
    pub recovery_leader: Option<NodeId>,
    /// The replica that an unclean election prefers.
    pub unclean_leader: Option<NodeId>,
    /// Whether the last known leader may be elected without comparing logs.
    pub trusts_last_known_leader: bool,
    /// A departing broker that must not lead, although the image still shows it as active.
    pub excluded: Option<NodeId>,
    /// A new directory assignment for one replica (KIP-858).
    pub target_directory: Option<(NodeId, Uuid)>,
}

/// Whether two lists hold the same nodes, in any order.
fn same_nodes(left: &[NodeId], right: &[NodeId]) -> bool {
    left.len() == right.len() && left.iter().all(|node| right.contains(node))
}

impl<'a> PartitionChangeBuilder<'a> {
    /// Starts with the current state as the target.
    pub fn new(partition: &'a PartitionImage, topic_id: TopicId, index: i32) -> Self {
        PartitionChangeBuilder {
            partition,
            topic_id,
            index,
            rules: Rules::HIGHWATER,
            election: Election::Online,
            target_isr: partition.isr.clone(),
            target_replicas: partition.replicas.clone(),
            target_adding: partition.adding_replicas.clone(),
            target_removing: partition.removing_replicas.clone(),
            target_recovery: partition.leader_recovery_state,
            target_elr: partition.eligible_leader_replicas.clone(),
            min_isr: None,
            min_isr_cap: None,
            unclean_shutdown: None,
            lost_log: None,
            recovery_leader: None,
            unclean_leader: None,
            trusts_last_known_leader: false,
            excluded: None,
            target_directory: None,
        }
    }

    /// Builds the record from the broker states in `image`. Returns `None` if nothing changes.
    pub fn build(mut self, image: &ClusterImage) -> Option<PartitionChange> {
        let mut change = PartitionChange {
            topic_id: Some(self.topic_id.into()),
            partition: self.index,
            ..Default::default()
        };
        let unchanged = change.clone();
        self.complete_reassignment();
        self.populate_elr();
        self.elect(image, &mut change);
        if self.min_isr.is_none() {
            self.target_elr.clear();
        }
        let drops_replicas =
            self.partition.replicas.iter().any(|replica| !self.target_replicas.contains(replica));
        if change.leader.is_none() && drops_replicas {
            change.leader = Some(self.partition.leader.get());
        }
        if change.isr.is_none()
            && (!self.target_isr.is_empty() || self.allows_empty_isr())
            && !same_nodes(&self.target_isr, &self.partition.isr)
        {
            change.isr = Some(NodeList::of(&self.target_isr));
        }
        if self.target_elr != self.partition.eligible_leader_replicas {
            change.eligible_leader_replicas = Some(NodeList::of(&self.target_elr));
        }
        self.set_last_known_leader(&mut change);
        self.set_assignment(image, &mut change);
        if self.target_recovery != self.partition.leader_recovery_state {
            change.leader_recovery_state = Some(i32::from(self.target_recovery.code()));
        }
        if change.leader.is_some() && !self.rules.has(HistoricalBug::DeletionNotCommitted) {
            change.deletions = Some(self.partition.next_deletions().into());
        }
        (change != unchanged).then_some(change)
    }

    fn complete_reassignment(&mut self) {
        if self.target_adding.is_empty() && self.target_removing.is_empty() {
            return;
        }
        let stays = |node: &NodeId| !self.target_removing.contains(node);
        let replicas: Vec<NodeId> = self.target_replicas.iter().copied().filter(stays).collect();
        let awaits_only_added = self.rules.has(HistoricalBug::ReassignmentCompletesEarly)
            && self.target_adding.len() >= self.target_removing.len();
        let is_in_sync = |replica: &NodeId| stays(replica) && self.target_isr.contains(replica);
        // A new target can leave a replica in both lists, and Kafka then waits for it forever.
        let has_stale_list = self.rules.has(HistoricalBug::NewTargetKeepsAddedReplicas);
        let mut added = self.target_adding.iter().filter(|it| has_stale_list || stays(it));
        let is_complete = replicas.iter().any(is_in_sync)
            && added.all(is_in_sync)
            && (awaits_only_added || replicas.iter().all(is_in_sync));
        if is_complete {
            self.target_isr.retain(|node| replicas.contains(node));
            self.target_replicas = replicas;
            self.target_adding.clear();
            self.target_removing.clear();
        }
    }

    /// Whether the target ISR satisfies `min.insync.replicas`.
    fn has_min_isr(&self) -> bool {
        let cap = self.min_isr_cap.unwrap_or(self.target_replicas.len());
        self.target_isr.len() >= self.min_isr.unwrap_or(0).min(cap)
    }

    /// Nothing commits below `min.insync.replicas` (H06). Former ISR members therefore hold all
    /// committed records until the ISR recovers, unless they shut down uncleanly.
    fn populate_elr(&mut self) {
        if self.min_isr.is_none() {
            return;
        }
        if self.has_min_isr() {
            self.target_elr.clear();
            return;
        }
        let candidates: BTreeSet<NodeId> =
            insert_all(self.target_elr.iter().chain(&self.partition.isr).copied());
        let keeps_removed = self.rules.has(HistoricalBug::RemovedReplicaStaysEligible);
        let is_eligible = |node: &NodeId| {
            !self.target_isr.contains(node)
                && (keeps_removed || self.target_replicas.contains(node))
                && self.unclean_shutdown != Some(*node)
        };
        self.target_elr = candidates.into_iter().filter(is_eligible).collect();
    }

    fn allows_empty_isr(&self) -> bool {
        self.min_isr.is_some() || self.lost_log.is_some() || self.partition.isr.is_empty()
    }

    /// Records the last leader when the ISR becomes empty, and clears it on the next election.
    fn set_last_known_leader(&self, change: &mut PartitionChange) {
        let known = &self.partition.last_known_elr;
        let leader = change.leader.map_or(self.partition.leader, NodeId);
        let becomes_empty = change.isr.as_ref().is_some_and(|isr| isr.nodes.is_empty());
        let mut now = if !self.allows_empty_isr() || leader != NodeId::NONE {
            Vec::new()
        } else if becomes_empty {
            // If the partition was leaderless before ELR was enabled, its last leader is still in
            // the ISR.
            let last = Some(self.partition.leader).filter(|last| *last != NodeId::NONE);
            last.or_else(|| self.partition.isr.first().copied()).into_iter().collect()
        } else {
            known.clone()
        };
        now.retain(|node| self.target_replicas.contains(node));
        if let Some(lost) = self.lost_log.filter(|lost| now.contains(lost))
            && self.target_replicas.len() > 1
        {
            // Any other replica may now have the most complete log.
            if now.len() == 1 {
                now.clone_from(&self.target_replicas);
            }
            now.retain(|node| *node != lost);
        }
        let intact = match becomes_empty {
            _ if self.rules.has(HistoricalBug::LastKnownLeaderTrusted) => None,
            true => Some(self.partition.leader),
            false => self.partition.intact_last_leader(),
        };
        let is_intact = intact.is_some_and(|id| now == [id] && self.lost_log != Some(id));
        if now != *known || is_intact != self.partition.is_last_leader_intact {
            change.last_known_elr = Some(NodeList::of(&now));
            change.is_last_leader_intact = is_intact;
        }
    }

    fn may_lead(&self, image: &ClusterImage, node: NodeId) -> bool {
        let directory = self.directory_of(image, node);
        self.excluded != Some(node)
            && image.is_active(node)
            && image.broker(node).is_some_and(|broker| broker.has_online_dir(directory))
    }

    /// A replica's directory after this change.
    fn directory_of(&self, image: &ClusterImage, replica: NodeId) -> Uuid {
        match self.target_directory {
            Some((node, directory)) if node == replica => directory,
            _ if self.partition.replicas.contains(&replica) => self.partition.directory_of(replica),
            _ => default_directory(image, replica),
        }
    }

    fn elect(&mut self, image: &ClusterImage, change: &mut PartitionChange) {
        // An intact last leader has every committed record, and the ELR stays complete under it.
        if let Some(leader) = self.recovery_leader
            && self.recovery_leader == self.partition.intact_last_leader()
            && !self.target_elr.is_empty()
        {
            self.target_elr.push(leader);
        }
        let eligible = if self.target_isr.is_empty() { &self.target_elr } else { &self.target_isr };
        let is_valid = |node: NodeId| {
            eligible.contains(&node)
                && self.target_replicas.contains(&node)
                && self.may_lead(image, node)
        };
        let preferred = self.target_replicas.first().copied();
        let preferred = preferred.filter(|_| self.election == Election::Preferred);
        let clean = preferred
            .into_iter()
            .chain([self.partition.leader])
            .chain(self.target_replicas.iter().copied())
            .find(|node| is_valid(*node));
        let elected = clean.or_else(|| self.fallback_leader(image));
        let leader = elected.unwrap_or(NodeId::NONE);
        if leader == self.partition.leader {
            return;
        }
        change.leader = Some(leader.get());
        if clean.is_none() && elected.is_some() {
            change.isr = Some(NodeList::of(&[leader]));
            self.target_elr.clear();
            self.target_recovery = LeaderRecoveryState::Recovering;
        } else if elected.is_some() && self.target_isr.is_empty() {
            self.target_isr.push(leader);
            self.target_elr.retain(|node| *node != leader);
            if self.has_min_isr() && !self.rules.has(HistoricalBug::RemovedReplicaStaysEligible) {
                self.target_elr.clear();
            }
        }
    }

    /// A leader from outside the ISR and ELR, if one is permitted (C05, C09).
    fn fallback_leader(&self, image: &ClusterImage) -> Option<NodeId> {
        let is_unclean = self.election == Election::Unclean;
        let has_no_safe_replica = self.target_isr.is_empty() && self.target_elr.is_empty();
        let last_known = match self.partition.last_known_elr[..] {
            [known] if is_unclean || self.trusts_last_known_leader => Some(known),
            _ => None,
        };
        // An intact last leader is as safe as the ELR, so the partition need not wait for that.
        let is_recoverable = has_no_safe_replica || self.partition.is_last_leader_intact;
        let recovered = self
            .recovery_leader
            .filter(|_| is_recoverable)
            .or(last_known.filter(|_| has_no_safe_replica));
        let any = self.target_replicas.iter().copied().filter(|_| is_unclean);
        let mut candidates = self.unclean_leader.into_iter().chain(recovered).chain(any);
        candidates.find(|node| self.target_replicas.contains(node) && self.may_lead(image, *node))
    }

    fn set_assignment(&self, image: &ClusterImage, change: &mut PartitionChange) {
        let partition = self.partition;
        if self.target_replicas != partition.replicas {
            change.replicas = Some(NodeList::of(&self.target_replicas));
        }
        let replicas = self.target_replicas.iter();
        let directories: Vec<Uuid> =
            replicas.map(|replica| self.directory_of(image, *replica)).collect();
        if directories != partition.directories {
            change.directories =
                Some(IdList { ids: directories.into_iter().map(Id::from).collect() });
        }
        if self.target_adding != partition.adding_replicas {
            change.adding_replicas = Some(NodeList::of(&self.target_adding));
        }
        if self.target_removing != partition.removing_replicas {
            change.removing_replicas = Some(NodeList::of(&self.target_removing));
        }
    }
}

/// The initial directory of a new replica: the broker's only directory, or unassigned until the
/// broker chooses one (KIP-858).
pub(super) fn default_directory(image: &ClusterImage, node: NodeId) -> Uuid {
    match image.broker(node).map(|broker| broker.log_dirs.as_slice()) {
        Some([only]) => *only,
        Some([]) => directory_id::MIGRATING,
        _ => directory_id::UNASSIGNED,
    }
}
