//! Builds a snapshot from the nodes' own views, in the same way for real and simulated clusters.

use std::collections::BTreeMap;

use broker::core::view::{NodeView, PartitionView, QuorumView, RaftRole, ReplicaView};
use broker::internal::{NodeReport, RemoteStorageFault};

use super::{
    Follower, HighWatermarkWait, Node, Partition, Quorum, QuorumRole, Replica, Snapshot, Topic,
};
use crate::{NodeId, Role};

/// The replicas that the nodes reported, by topic id and partition index.
type Reported<'a> = BTreeMap<(&'a str, i32), Vec<(NodeId, &'a ReplicaView)>>;

impl Snapshot {
    /// Combines `nodes`, as their host knows them, with the view or error of each running node.
    #[doc(hidden)]
    pub fn assemble(
        mut nodes: Vec<Node>,
        responses: Vec<(NodeId, Result<NodeView, String>)>,
    ) -> Snapshot {
        let (mut views, mut unresponsive) = (BTreeMap::new(), BTreeMap::new());
        for (node, response) in responses {
            match response {
                Ok(view) => drop(views.insert(node, view)),
                Err(error) => drop(unresponsive.insert(node, error)),
            }
        }
        let active_controller = active_controller(&views);
        let metadata = match active_controller {
            Some(active) => views.get(&active).map(|view| &view.metadata),
            // Nodes apply only committed metadata, so the newest has the last known decisions.
            None => views.values().map(|view| &view.metadata).max_by_key(|known| known.offset),
        };
        for node in &mut nodes {
            let view = views.get(&node.id);
            node.live = metadata.is_some_and(|metadata| metadata.live.contains(&node.id));
            node.metadata_offset = view.map(|view| view.applied_offset);
            node.quorum = view.and_then(|view| view.quorum.as_ref()).map(quorum);
        }
        let mut reported = Reported::new();
        for (node, view) in &views {
            for replica in &view.replicas {
                let key = (replica.topic_id.as_str(), replica.partition);
                reported.entry(key).or_default().push((*node, replica));
            }
        }
        let topics = metadata.iter().flat_map(|metadata| &metadata.topics).map(|topic| {
            let partitions = topic.partitions.iter().map(|decided| {
                let replicas = reported.get(&(topic.id.as_str(), decided.partition));
                partition(decided, replicas.map_or(&[], Vec::as_slice))
            });
            Topic { name: topic.name.clone(), partitions: partitions.collect() }
        });
        Snapshot {
            active_controller,
            stale: active_controller.is_none(),
            metadata_offset: metadata.map(|metadata| metadata.offset),
            nodes,
            unresponsive,
            topics: topics.collect(),
        }
    }
}

/// Like [`Snapshot::assemble`], with the rules, the damage, and the local log start offsets.
pub fn assemble_reports(
    mut nodes: Vec<Node>,
    reports: impl Iterator<Item = (NodeId, Result<NodeReport, String>)>,
) -> Snapshot {
    let (mut views, mut starts, mut damaged) = (Vec::new(), BTreeMap::new(), BTreeMap::new());
    for (node, report) in reports {
        let view =
            report.map(|NodeReport { view, local_log_starts, damaged_from, rules, rack }| {
                damaged.insert(node, damaged_from);
                if let Some(own) = nodes.iter_mut().find(|own| own.id == node) {
                    (own.rules, own.rack) = (rules, rack.or(own.rack.take()));
                }
                starts.extend((!local_log_starts.is_empty()).then_some((node, local_log_starts)));
                view
            });
        views.push((node, view));
    }
    let mut snapshot = Snapshot::assemble(nodes, views);
    for Topic { name, partitions } in &mut snapshot.topics {
        for Partition { partition, replicas, removed_replicas, .. } in partitions {
            for replica in replicas.iter_mut().chain(removed_replicas) {
                let of_node = damaged.get(&replica.node);
                replica.damaged_from =
                    of_node.and_then(|topics| topics.get(name)?.get(partition).copied());
                let local = starts.get(&replica.node).and_then(|it| it.get(name)?.get(partition));
                // The log can change between the two parts of a report.
                let bounds = replica.log_start.zip(replica.log_end);
                replica.local_log_start =
                    local.zip(bounds).map(|(local, (start, end))| start.max(*local).min(end));
            }
        }
    }
    snapshot
}

/// Adds a broker's fault of the remote tier to its description.
pub fn describe_tier_fault(node: &mut Node, fault: RemoteStorageFault) {
    node.tier_unavailable = fault.is_unavailable;
    node.tier_latency_ms = Some(fault.latency.as_millis() as u64).filter(|ms| *ms > 0);
}

/// A leader's own belief is not enough: it takes a while to notice that it has lost its majority.
fn active_controller(views: &BTreeMap<NodeId, NodeView>) -> Option<NodeId> {
    let members = || views.iter().filter_map(|(node, view)| Some((*node, view.quorum.as_ref()?)));
    let leaders = members().filter(|(node, leader)| {
        let follows = |member: &QuorumView| {
            member.is_voter && member.epoch == leader.epoch && member.leader == Some(*node)
        };
        let followers = members().filter(|(_, member)| follows(member)).count();
        leader.is_active && followers * 2 > leader.voters
    });
    leaders.max_by_key(|(_, leader)| leader.epoch).map(|(node, _)| node)
}

fn quorum(view: &QuorumView) -> Quorum {
    let role = match view.role {
        RaftRole::Follower if !view.is_voter => QuorumRole::Observer,
        RaftRole::Follower => QuorumRole::Follower,
        RaftRole::Prospective => QuorumRole::Prospective,
        RaftRole::Candidate => QuorumRole::Candidate,
        RaftRole::Leader => QuorumRole::Leader,
    };
    Quorum { role, epoch: view.epoch, leader: view.leader }
}

fn partition(decided: &PartitionView, reported: &[(NodeId, &ReplicaView)]) -> Partition {
    let replicas = decided.replicas.iter().map(|node| {
        let view = reported.iter().find(|(reporter, _)| reporter == node);
        view.map_or(Replica { node: *node, ..Replica::default() }, |(_, view)| replica(*node, view))
    });
    let removed = reported
        .iter()
        .filter(|(node, view)| !decided.replicas.contains(node) && view.assignment.is_some());
    Partition {
        partition: decided.partition,
        leader: decided.leader,
        leader_epoch: decided.leader_epoch,
        isr: decided.isr.clone(),
        elr: decided.elr.clone(),
        awaits_any_of: decided.awaits_any_of.clone(),
        awaits_all_of: decided.awaits_all_of.clone(),
        replicas: replicas.collect(),
        removed_replicas: removed.map(|(node, view)| replica(*node, view)).collect(),
    }
}

fn replica(node: NodeId, view: &ReplicaView) -> Replica {
    let mut replica = Replica { node, ..Replica::default() };
    let Some(offsets) = view.offsets else {
        return Replica { role: Some(Role::Offline), ..replica };
    };
    replica.log_start = Some(offsets.log_start);
    replica.log_end = Some(offsets.log_end);
    replica.high_watermark = Some(offsets.high_watermark);
    replica.last_stable_offset = Some(offsets.last_stable);
    let Some(assignment) = &view.assignment else { return replica };
    replica.role = Some(Role::Follower);
    replica.leader = Some(assignment.leader);
    replica.leader_epoch = Some(assignment.leader_epoch);
    replica.isr = Some(assignment.isr.clone());
    let Some(leadership) = &view.leadership else { return replica };
    let followers = leadership.followers.iter().map(|follower| Follower {
        node: follower.node,
        log_end: follower.log_end,
        leaves_isr_in_ms: follower.leaves_isr_in_ms,
    });
    replica.role = Some(Role::Leader);
    replica.pending_isr.clone_from(&leadership.pending_isr);
    replica.min_isr = Some(leadership.min_isr);
    replica.followers = followers.collect();
    replica.waiting_for = (offsets.high_watermark < offsets.log_end).then(|| HighWatermarkWait {
        replicas: leadership.awaited.clone(),
        below_min_isr: assignment.isr.len() < leadership.min_isr,
    });
    replica
}
