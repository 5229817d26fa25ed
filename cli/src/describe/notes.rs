//! The sentences around the tables: the quorum, failures, disagreements and waits.

use testkit::model::snapshot::{Node, Partition, QuorumRole, Replica, State};
use testkit::model::{NodeId, Role, Snapshot};

use super::ids;

/// The active controller, or the lack of one.
pub(super) fn controller(snapshot: &Snapshot) -> Vec<String> {
    if let Some(id) = snapshot.active_controller {
        return vec![format!("active controller: node {id}")];
    }
    // An older version of the control API reports neither.
    if !snapshot.stale {
        return Vec::new();
    }
    let controllers = snapshot.nodes.iter().filter(|node| node.controller);
    let responding = controllers.clone().filter(|node| node.quorum.is_some()).count();
    let total = controllers.count();
    vec![
        format!("active controller: no quorum ({responding} of {total} controllers responding)"),
        "the controller's view below is stale: no leader, ISR or fencing can change".to_owned(),
    ]
}

/// The action that injected each of a node's disk and tier faults, and the fault's description.
pub fn disk_faults(node: &Node) -> Vec<(&'static str, String)> {
    let (id, latency_ms) = (node.id, node.disk_latency_ms);
    let mut faults = Vec::new();
    for dir in node.log_dirs.iter().filter(|dir| dir.failed) {
        faults.push(("fail-disk", format!("node {id}: log directory {} has failed", dir.path)));
    }
    if node.disk_full {
        faults.push(("full-disk", format!("node {id}: the disk is full")));
    }
    if latency_ms > 0 {
        faults.push(("slow-disk", format!("node {id}: each sync is delayed by {latency_ms} ms")));
    }
    if node.tier_unavailable {
        faults.push(("fail-tier", format!("node {id}: the tier is unavailable")));
    }
    if let Some(ms) = node.tier_latency_ms {
        faults.push((
            "slow-tier",
            format!("node {id}: each access to the tier is delayed by {ms} ms"),
        ));
    }
    faults
}

pub(super) fn node_failures(snapshot: &Snapshot) -> Vec<String> {
    let mut lines = Vec::new();
    for node in &snapshot.nodes {
        lines.extend(disk_faults(node).into_iter().map(|(_, line)| line));
        if node.live && matches!(node.state, State::Down | State::Failed) {
            lines.push(format!("node {} is not running, but has not been fenced yet", node.id));
        }
    }
    for (node, error) in &snapshot.unresponsive {
        lines.push(format!("node {node} is not responding: {error}"));
    }
    lines
}

/// Where a node's own view differs from the controller's.
pub(super) fn disagreements(snapshot: &Snapshot) -> Vec<String> {
    let mut lines = Vec::new();
    for node in snapshot.nodes.iter().filter(|node| Some(node.id) != snapshot.active_controller) {
        if let Some(quorum) = node.quorum.filter(|quorum| quorum.role == QuorumRole::Leader) {
            lines.push(format!(
                "quorum: node {} acts as leader in epoch {}, but no majority has confirmed it",
                node.id, quorum.epoch
            ));
        }
    }
    // A live broker is ahead only for the moment between two nodes' responses.
    for node in snapshot.nodes.iter().filter(|node| node.broker && !node.live) {
        if let (Some(own), Some(decided)) = (node.metadata_offset, snapshot.metadata_offset)
            && own > decided
        {
            lines.push(format!(
                "metadata: node {} has applied offset {own}, but the controller's log ends at \
                 {decided}; the quorum may have lost its data",
                node.id
            ));
        }
    }
    lines.extend(per_replica(snapshot, &|partition, replica| {
        disagreement(partition, replica).into_iter().collect()
    }));
    lines
}

/// What each leader is waiting for, whether or not the controller still counts it as the leader.
pub(super) fn waits(snapshot: &Snapshot) -> Vec<String> {
    let mut lines = per_replica(snapshot, &|_, replica| {
        let pending = replica.pending_isr.as_deref().map(|isr| {
            format!(
                "node {} is waiting for the controller to confirm ISR {}",
                replica.node,
                ids(isr)
            )
        });
        high_watermark_wait(replica).into_iter().chain(pending).collect()
    });
    for topic in &snapshot.topics {
        lines.extend(topic.partitions.iter().filter_map(|partition| {
            Some(format!("{}-{}: {}", topic.name, partition.partition, election_wait(partition)?))
        }));
    }
    lines
}

/// The nodes for which a leaderless partition waits.
fn election_wait(partition: &Partition) -> Option<String> {
    let nodes = |ids: &[NodeId], conjunction: &str| {
        Vec::from_iter(ids.iter().map(|id| format!("node {id}"))).join(conjunction)
    };
    let complete = format!("{} to lead", nodes(&partition.awaits_any_of, " or "));
    let compared = format!("{}, to compare the logs", nodes(&partition.awaits_all_of, " and "));
    let awaited = match (&partition.awaits_any_of[..], &partition.awaits_all_of[..]) {
        ([], []) => return None,
        (_, []) => complete,
        ([], _) => compared,
        _ => format!("{complete}, or for {compared}"),
    };
    Some(format!("no leader, waiting for {awaited}"))
}

/// Collects lines about each replica, and prefixes them with its partition.
fn per_replica(
    snapshot: &Snapshot,
    describe: &dyn Fn(&Partition, &Replica) -> Vec<String>,
) -> Vec<String> {
    let mut lines = Vec::new();
    for topic in &snapshot.topics {
        for partition in &topic.partitions {
            let prefix = |line| format!("{}-{}: {line}", topic.name, partition.partition);
            for replica in partition.replicas.iter().chain(&partition.removed_replicas) {
                lines.extend(describe(partition, replica).into_iter().map(prefix));
            }
        }
    }
    lines
}

/// The most important difference between a replica's own view and the controller's.
pub(super) fn disagreement(partition: &Partition, replica: &Replica) -> Option<String> {
    let node = replica.node;
    if replica.role == Some(Role::Offline) && partition.isr.contains(&node) {
        return Some(format!("node {node} is offline, but the controller has it in the ISR"));
    }
    let (own_leader, own_epoch) = (replica.leader?, replica.leader_epoch?);
    let decided = leadership(partition.leader, partition.leader_epoch);
    let is_replaced = partition.leader != node && own_epoch < partition.leader_epoch;
    if replica.role == Some(Role::Leader) && is_replaced {
        return Some(format!(
            "node {node} still acts as leader in epoch {own_epoch}, but the controller has \
             {decided}; its acks=1 writes may be lost"
        ));
    }
    if (own_leader, own_epoch) != (partition.leader, partition.leader_epoch) {
        let own = leadership(own_leader, own_epoch);
        return Some(format!("node {node} has {own}, but the controller has {decided}"));
    }
    if partition.replica(node).is_none() {
        return Some(format!("node {node} acts as a replica, but the controller has removed it"));
    }
    let isr = replica.isr.as_deref().filter(|isr| *isr != partition.isr)?;
    Some(format!(
        "node {node} has ISR {}, but the controller has {}",
        ids(isr),
        ids(&partition.isr)
    ))
}

fn leadership(node: NodeId, epoch: i32) -> String {
    match node {
        ..0 => format!("no leader in epoch {epoch}"),
        _ => format!("leader {node} in epoch {epoch}"),
    }
}

fn high_watermark_wait(leader: &Replica) -> Option<String> {
    let wait = leader.waiting_for.as_ref()?;
    let mut causes: Vec<String> =
        wait.replicas.iter().map(|node| awaited_follower(leader, *node)).collect();
    if wait.below_min_isr {
        let (isr, min_isr) = (leader.isr.as_ref()?.len(), leader.min_isr?);
        causes.push(format!("the ISR to grow from {isr} to min.insync.replicas={min_isr}"));
    }
    if causes.is_empty() {
        causes.push("the next fetch or ISR check".to_owned());
    }
    Some(format!(
        "the high watermark on node {} is {} of {}, waiting for {}",
        leader.node,
        leader.high_watermark?,
        leader.log_end?,
        causes.join(" and ")
    ))
}

fn awaited_follower(leader: &Replica, node: NodeId) -> String {
    let Some(follower) = leader.followers.iter().find(|follower| follower.node == node) else {
        return format!("node {node}");
    };
    let position = follower.log_end.map_or("no fetch yet".to_owned(), |at| format!("at {at}"));
    match follower.leaves_isr_in_ms {
        Some(ms) => format!("node {node} ({position}, leaves the ISR in {} s)", ms.div_ceil(1000)),
        None => format!("node {node} ({position})"),
    }
}
