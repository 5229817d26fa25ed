//! DescribeQuorum: the leader's view of voters and observers. As in Kafka, the log end offset and
//! high watermark in the response are exclusive.

use std::time::Duration;

use protocol::ErrorCode;
use protocol::messages::describe_quorum_request::DescribeQuorumRequest;
use protocol::messages::describe_quorum_response::{
    DescribeQuorumResponse, Listener, Node, PartitionData, ReplicaState, TopicData,
};
use protocol::types::{NodeId, Offset};
use replication::time::Now;

use super::{ControllerNode, Observer};
use crate::quorum::{QuorumStorage, VoterProgress};
use crate::voters::{Voter, VoterEndpoint};

/// The only topic that DescribeQuorum accepts.
pub const METADATA_TOPIC: &str = "__cluster_metadata";
/// How long an observer stays listed after its last fetch.
const OBSERVER_TIMEOUT: Duration = Duration::from_secs(300);
/// Limit on tracked observers, above any realistic broker count. Further ones are not listed.
const MAX_OBSERVERS: usize = 10_000;

impl<S: QuorumStorage> ControllerNode<S> {
    /// Records that `observer` has read the committed metadata below `next_offset`. Ignores voters.
    pub fn on_observer(&mut self, observer: NodeId, next_offset: Offset, now: Now) {
        let is_voter = self.quorum.is_voter(observer);
        if observer.get() < 0 || is_voter {
            return;
        }
        self.observers.retain(|_, known| now.monotonic.since(known.at) < OBSERVER_TIMEOUT);
        if self.observers.len() >= MAX_OBSERVERS && !self.observers.contains_key(&observer) {
            return;
        }
        let has_all = next_offset > self.committed.offset();
        let before = self.observers.get(&observer).map_or(-1, |known| known.last_caught_up_ms);
        let observed = Observer {
            next_offset: u64::try_from(next_offset.get()).unwrap_or(0),
            last_fetch_ms: now.wall_clock_ms,
            last_caught_up_ms: if has_all { now.wall_clock_ms } else { before },
            at: now.monotonic,
        };
        self.observers.insert(observer, observed);
    }

    pub(super) fn describe_quorum(
        &self,
        request: &DescribeQuorumRequest,
        api_version: i16,
        now: Now,
    ) -> DescribeQuorumResponse {
        let is_known = is_for_metadata_partition(request);
        let topics = request.topics.iter().map(|topic| TopicData {
            topic_name: topic.topic_name.clone(),
            partitions: topic
                .partitions
                .iter()
                .map(|partition| {
                    if is_known {
                        self.describe_partition(now)
                    } else {
                        unknown_partition(partition.partition_index)
                    }
                })
                .collect(),
            ..Default::default()
        });
        DescribeQuorumResponse {
            topics: topics.collect(),
            // Nodes are omitted before version 2 and from error responses.
            nodes: if api_version >= 2 && is_known { self.describe_nodes() } else { Vec::new() },
            ..Default::default()
        }
    }

    fn describe_nodes(&self) -> Vec<Node> {
        let listener = |endpoint: &VoterEndpoint| Listener {
            name: endpoint.listener.clone(),
            host: endpoint.host.clone(),
            port: endpoint.port,
            ..Default::default()
        };
        let node = |id: NodeId, listeners: Vec<Listener>| Node {
            node_id: id.get(),
            listeners,
            ..Default::default()
        };
        let voters = self.quorum.voter_set();
        if voters.is_empty() {
            let known = self.config.endpoints.iter();
            return known
                .map(|known| node(known.node_id, vec![listener(&known.endpoint)]))
                .collect();
        }
        let listeners = |voter: &Voter| voter.endpoints.iter().map(listener).collect();
        voters.voters().map(|voter| node(voter.node_id, listeners(voter))).collect()
    }

    fn describe_partition(&self, now: Now) -> PartitionData {
        let status = self.quorum.status();
        let members = self.quorum.voters(now);
        let member = |voter: &VoterProgress| ReplicaState {
            replica_id: voter.node_id.get(),
            replica_directory_id: voter.directory_id,
            log_end_offset: if voter.last < 0 { -1 } else { voter.last + 1 },
            last_fetch_timestamp: voter.last_contact_ms,
            last_caught_up_timestamp: voter.last_caught_up_ms,
            ..Default::default()
        };
        let is_listed = |known: &&Observer| now.monotonic.since(known.at) < OBSERVER_TIMEOUT;
        let learner = members.iter().find(|member| member.is_observer);
        let is_other = |id: &NodeId| {
            !self.quorum.is_voter(*id) && learner.is_none_or(|learner| learner.node_id != *id)
        };
        let readers = self.observers.iter().filter(|(id, known)| is_other(id) && is_listed(known));
        let readers = readers.map(|(id, known)| ReplicaState {
            replica_id: id.get(),
            log_end_offset: known.next_offset as i64,
            last_fetch_timestamp: known.last_fetch_ms,
            last_caught_up_timestamp: known.last_caught_up_ms,
            ..Default::default()
        });
        PartitionData {
            partition_index: 0,
            leader_id: status.leader.map_or(-1, NodeId::get),
            leader_epoch: status.epoch,
            high_watermark: status.committed as i64 + 1,
            current_voters: members.iter().filter(|voter| !voter.is_observer).map(member).collect(),
            observers: learner.map(member).into_iter().chain(readers).collect(),
            ..Default::default()
        }
    }
}

/// A valid request names exactly the metadata partition.
fn is_for_metadata_partition(request: &DescribeQuorumRequest) -> bool {
    match request.topics.as_slice() {
        [topic] if topic.topic_name == METADATA_TOPIC => {
            matches!(topic.partitions.as_slice(), [partition] if partition.partition_index == 0)
        }
        _ => false,
    }
}

fn unknown_partition(partition_index: i32) -> PartitionData {
    PartitionData {
        partition_index,
        error_code: ErrorCode::UnknownTopicOrPartition.code(),
        error_message: Some("This server does not host this topic-partition.".to_owned()),
        ..Default::default()
    }
}
