//! Takes a snapshot through the Kafka protocol, for Apache Kafka and clusters without agent links.
//!
//! Each broker's Metadata response is its own view, and the newest one stands for the controller's.
//! The active controller comes from DescribeQuorum, which brokers forward.

use std::collections::BTreeMap;
use std::sync::mpsc;

use anyhow::Result;
use protocol::messages::DescribeTopicPartitionsRequest;
use protocol::messages::describe_topic_partitions_request::{Cursor, TopicRequest};
use protocol::messages::metadata_response::MetadataResponsePartition;
use testkit_client::{Client, describe_quorum_request};
use testkit_model::snapshot::{HighWatermarkWait, Node, Partition, Replica, State, Topic};
use testkit_model::{Role, Snapshot};

use super::TIMEOUT;
use crate::view::{BrokerReport, query_brokers};
use crate::{NodeId, PartitionView, ReplicaView};

const PARTITIONS_PER_PAGE: i32 = 2000;

/// The partitions in the brokers' metadata, by broker, topic and index.
type OwnMetadata<'a> = BTreeMap<(NodeId, &'a str, i32), &'a MetadataResponsePartition>;

pub(super) fn snapshot(nodes: Vec<Node>, internal: bool) -> Snapshot {
    let running = nodes.iter().filter(|node| node.state == State::Running);
    let addresses = running.filter_map(|node| Some((node.id, node.address.clone()?))).collect();
    let (view, mut brokers) =
        query_brokers(&addresses, TIMEOUT, &|topic| internal || !topic.is_internal);
    let mut snapshot = Snapshot::default();
    snapshot.topics = topics(&view.partitions, &brokers);
    for broker in &mut brokers {
        // If the broker stops responding, another one may have the same metadata.
        let _ = query_elr(&mut broker.client, &mut snapshot.topics);
    }
    let quorum = query_quorum(&nodes, brokers);
    snapshot.active_controller = quorum.map(|(controller, _)| controller);
    snapshot.stale = quorum.is_none();
    // A broker that can reach the controller is the most likely to have current metadata.
    let sources = quorum.into_iter().flat_map(|(controller, broker)| [controller, broker]);
    let live = sources.filter_map(|node| view.live.get(&node)).chain(view.live.values()).next();
    snapshot.nodes = nodes;
    for node in &mut snapshot.nodes {
        node.live = live.is_some_and(|live| live.contains(&node.id));
    }
    snapshot.unresponsive = view.silent;
    snapshot
}

fn topics(partitions: &[PartitionView], brokers: &[BrokerReport]) -> Vec<Topic> {
    let mut own = OwnMetadata::new();
    for broker in brokers {
        for topic in &broker.metadata.topics {
            let name = topic.name.as_deref().unwrap_or_default();
            let partitions = topic.partitions.iter();
            own.extend(partitions.map(|known| ((broker.node, name, known.partition_index), known)));
        }
    }
    let topics = partitions.chunk_by(|one, next| one.topic == next.topic).map(|partitions| {
        let mut topic = Topic::default();
        topic.name.clone_from(&partitions[0].topic);
        topic.partitions = partitions.iter().map(|view| partition(view, &own, brokers)).collect();
        topic
    });
    topics.collect()
}

fn partition(view: &PartitionView, own: &OwnMetadata<'_>, brokers: &[BrokerReport]) -> Partition {
    let mut partition = Partition::default();
    partition.partition = view.partition;
    (partition.leader, partition.leader_epoch) = (view.leader, view.leader_epoch);
    partition.isr.clone_from(&view.isr);
    for offsets in &view.replicas {
        let node = offsets.node;
        let mut replica = replica(offsets, own.get(&(node, &*view.topic, view.partition)).copied());
        let broker = brokers.iter().find(|broker| broker.node == node);
        let key = (view.topic.clone(), view.partition);
        replica.last_stable_offset = broker.and_then(|own| own.last_stable.get(&key)).copied();
        replica.waiting_for = waiting_for(&replica, view);
        partition.replicas.push(replica);
    }
    partition
}

fn replica(offsets: &ReplicaView, own: Option<&MetadataResponsePartition>) -> Replica {
    let mut replica = Replica::default();
    replica.node = offsets.node;
    (replica.log_start, replica.log_end) = (offsets.log_start, offsets.log_end);
    replica.high_watermark = offsets.high_watermark;
    let Some(own) = own else { return replica };
    // A fenced broker is also listed as offline, but it still reports its offsets.
    if own.offline_replicas.contains(&offsets.node) && offsets.log_end.is_none() {
        replica.role = Some(Role::Offline);
        return replica;
    }
    replica.role = Some(if own.leader_id == offsets.node { Role::Leader } else { Role::Follower });
    (replica.leader, replica.leader_epoch) = (Some(own.leader_id), Some(own.leader_epoch));
    replica.isr = Some(sorted(&own.isr_nodes));
    replica
}

/// Infers the members of a leader's ISR that lack its next uncommitted record, or did not respond.
fn waiting_for(leader: &Replica, partition: &PartitionView) -> Option<HighWatermarkWait> {
    let high_watermark = leader.high_watermark?;
    if leader.role != Some(Role::Leader) || high_watermark >= leader.log_end? {
        return None;
    }
    let log_end = |node: NodeId| partition.replica(node)?.log_end;
    let mut wait = HighWatermarkWait::default();
    wait.replicas = leader.isr.clone()?;
    wait.replicas.retain(|node| log_end(*node).is_none_or(|end| end <= high_watermark));
    Some(wait)
}

/// Fills in the ELR wherever this broker has the same leader epoch and ISR as the snapshot.
fn query_elr(client: &mut Client, topics: &mut [Topic]) -> Result<()> {
    let may_have_elr = |partition: &Partition| {
        partition.elr.is_empty() && partition.isr.len() < partition.replicas.len()
    };
    let wanted = topics.iter().filter(|topic| topic.partitions.iter().any(may_have_elr));
    let wanted =
        wanted.map(|topic| TopicRequest { name: topic.name.clone(), ..Default::default() });
    let mut request = DescribeTopicPartitionsRequest {
        topics: wanted.collect(),
        response_partition_limit: PARTITIONS_PER_PAGE,
        ..Default::default()
    };
    while !request.topics.is_empty() {
        let response = client.call(0, request.clone())?;
        for described in &response.topics {
            let topic =
                topics.iter_mut().find(|topic| described.name.as_ref() == Some(&topic.name));
            let Some(topic) = topic else { continue };
            for own in &described.partitions {
                let index = own.partition_index;
                if let Ok(at) = topic.partitions.binary_search_by_key(&index, |p| p.partition)
                    && topic.partitions[at].leader_epoch == own.leader_epoch
                    && topic.partitions[at].isr == sorted(&own.isr_nodes)
                {
                    let elr = own.eligible_leader_replicas.as_deref().unwrap_or_default();
                    topic.partitions[at].elr = sorted(elr);
                }
            }
        }
        let Some(next) = response.next_cursor else { break };
        let (topic_name, partition_index) = (next.topic_name, next.partition_index);
        request.cursor = Some(Cursor { topic_name, partition_index, ..Default::default() });
    }
    Ok(())
}

/// Returns the active controller, and the broker that reached it first.
fn query_quorum(nodes: &[Node], brokers: Vec<BrokerReport>) -> Option<(NodeId, NodeId)> {
    let is_running =
        |id: NodeId| nodes.iter().any(|node| node.id == id && node.state == State::Running);
    if !nodes.iter().any(|node| node.controller && is_running(node.id)) {
        return None;
    }
    let (sender, responses) = mpsc::channel();
    // The threads are detached, because an isolated broker does not respond until the timeout.
    for BrokerReport { node, mut client, .. } in brokers {
        let sender = sender.clone();
        std::thread::spawn(move || {
            let _ = sender.send((node, client.call(0, describe_quorum_request())));
        });
    }
    drop(sender);
    responses.iter().find_map(|(broker, response)| {
        let response = response.ok().filter(|response| response.error_code == 0)?;
        let quorum = response.topics.first()?.partitions.first()?;
        let voters = &quorum.current_voters;
        let running = voters.iter().filter(|voter| is_running(voter.replica_id)).count();
        let is_active = quorum.error_code == 0 && running * 2 > voters.len();
        is_active.then_some((quorum.leader_id, broker))
    })
}

fn sorted(nodes: &[NodeId]) -> Vec<NodeId> {
    let mut nodes = nodes.to_vec();
    nodes.sort_unstable();
    nodes
}
