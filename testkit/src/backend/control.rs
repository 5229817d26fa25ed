//! Quorum, metadata and AlterPartition requests on any backend.

use anyhow::{Context, Result, bail};
use protocol::messages::add_raft_voter_request::Listener;
use protocol::messages::alter_partition_request::{
    BrokerState, PartitionData as ProposedPartition, TopicData as ProposedTopic,
};
use protocol::messages::describe_quorum_response::{PartitionData as Described, ReplicaState};
use protocol::messages::{
    AddRaftVoterRequest, AlterPartitionRequest, AlterPartitionResponse, CreateTopicsResponse,
    MetadataResponse, RemoveRaftVoterRequest,
};
use protocol::{RequestBody, ResponseBody, Uuid};

use super::{Backend, Node, PendingRequest};
use crate::client::{create_topic_request, describe_quorum_request, metadata_request};

/// Time allowed for a new voter to catch up.
const VOTER_TIMEOUT_MS: i32 = 10_000;
const BROKERS_VERSION: i16 = 12;

/// The quorum leader according to one node.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct QuorumView {
    /// The active controller.
    pub leader: Node,
    /// The quorum's leader epoch.
    pub epoch: i32,
}

/// Quorum membership according to the active controller.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct QuorumMembers {
    /// Node id and directory id of each voter.
    pub voters: Vec<(Node, Uuid)>,
    /// Node id and directory id of each observer.
    pub observers: Vec<(Node, Uuid)>,
}

/// The fields of an AlterPartition request for one partition.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Proposal {
    /// The sender's id and broker epoch.
    pub sender: (Node, i64),
    /// Topic id.
    pub topic_id: Uuid,
    /// Partition index.
    pub partition: i32,
    /// The sender's leader epoch.
    pub leader_epoch: i32,
    /// The sender's partition epoch.
    pub partition_epoch: i32,
    /// Id and broker epoch of each proposed ISR member.
    pub isr: Vec<(Node, i64)>,
    /// Whether the leader is recovering from an unclean election.
    pub is_recovering: bool,
}

fn brokers_request() -> RequestBody {
    metadata_request(Some(&[])).into()
}

impl dyn Backend + '_ {
    /// Sends DescribeQuorum. Returns the leader and epoch, or Kafka's error code.
    pub fn quorum(&mut self, node: Node) -> Result<std::result::Result<QuorumView, i16>> {
        let reported = self.describe_quorum(node)?;
        Ok(reported.map(|reported| QuorumView {
            leader: reported.leader_id,
            epoch: reported.leader_epoch,
        }))
    }

    fn describe_quorum(&mut self, node: Node) -> Result<std::result::Result<Described, i16>> {
        let request = describe_quorum_request();
        let response = self.request(node, 2, request)?;
        if response.error_code != 0 {
            return Ok(Err(response.error_code));
        }
        let reported = response.topics.into_iter().next();
        let reported = reported.and_then(|topic| topic.partitions.into_iter().next());
        let reported = reported.context("the response has no partition")?;
        Ok(if reported.error_code == 0 { Ok(reported) } else { Err(reported.error_code) })
    }

    /// Sends DescribeQuorum. Returns the voters and observers, or Kafka's error code.
    pub fn quorum_members(
        &mut self,
        node: Node,
    ) -> Result<std::result::Result<QuorumMembers, i16>> {
        let named = |replicas: Vec<ReplicaState>| {
            let named = replicas
                .into_iter()
                .map(|replica| (replica.replica_id, replica.replica_directory_id));
            named.collect()
        };
        let reported = self.describe_quorum(node)?;
        Ok(reported.map(|reported| QuorumMembers {
            voters: named(reported.current_voters),
            observers: named(reported.observers),
        }))
    }

    /// Sends AddRaftVoter without waiting for the response.
    pub fn send_add_voter(&mut self, node: Node, voter: (Node, Uuid)) -> Result<PendingRequest> {
        let listener = Listener {
            name: "CONTROLLER".into(),
            host: format!("node{}", voter.0),
            port: 9093,
            ..Listener::default()
        };
        let request = AddRaftVoterRequest {
            cluster_id: None,
            timeout_ms: VOTER_TIMEOUT_MS,
            voter_id: voter.0,
            voter_directory_id: voter.1,
            listeners: vec![listener],
            ..AddRaftVoterRequest::default()
        };
        self.send(node, 1, request.into())
    }

    /// Sends RemoveRaftVoter without waiting for the response.
    pub fn send_remove_voter(&mut self, node: Node, voter: (Node, Uuid)) -> Result<PendingRequest> {
        let request = RemoveRaftVoterRequest {
            cluster_id: None,
            voter_id: voter.0,
            voter_directory_id: voter.1,
            ..RemoveRaftVoterRequest::default()
        };
        self.send(node, 0, request.into())
    }

    /// Waits for the response to a voter change and returns its error code.
    pub fn voters_changed(&mut self, sent: PendingRequest) -> Result<i16> {
        match self.answer(sent)? {
            ResponseBody::AddRaftVoter(response) => Ok(response.error_code),
            ResponseBody::RemoveRaftVoter(response) => Ok(response.error_code),
            _ => bail!("expected an AddRaftVoter or RemoveRaftVoter response"),
        }
    }

    /// Returns the unfenced brokers in `node`'s metadata.
    pub fn live_brokers(&mut self, node: Node) -> Result<Vec<Node>> {
        let sent = self.send(node, BROKERS_VERSION, brokers_request())?;
        self.receive_brokers(sent)
    }

    /// Pipelines a Metadata request behind `first`. Requires [`super::Capability::Connections`].
    pub fn pipeline_metadata(&mut self, first: PendingRequest) -> Result<PendingRequest> {
        self.send_behind(first, BROKERS_VERSION, brokers_request())
    }

    /// Waits for a Metadata response and returns its broker ids, sorted.
    pub fn receive_brokers(&mut self, sent: PendingRequest) -> Result<Vec<Node>> {
        let response: MetadataResponse = self.answer(sent)?.try_into()?;
        let mut live: Vec<Node> = response.brokers.iter().map(|broker| broker.node_id).collect();
        live.sort_unstable();
        Ok(live)
    }

    /// Sends CreateTopics without waiting for the response.
    pub fn send_create_topic(
        &mut self,
        node: Node,
        topic: &str,
        replicas: &[Node],
    ) -> Result<PendingRequest> {
        let request = create_topic_request(topic, &[replicas], &[]);
        self.send(node, 5, request.into())
    }

    /// Waits for a CreateTopics response and returns the topic's error code.
    pub fn topic_created(&mut self, sent: PendingRequest) -> Result<i16> {
        let response: CreateTopicsResponse = self.answer(sent)?.try_into()?;
        Ok(response.topics.first().context("the response has no topic")?.error_code)
    }

    /// Sends AlterPartition to the controller. Returns the top-level or partition error code, and
    /// the partition epoch. Requires [`super::Capability::AskController`].
    pub fn propose_isr(&mut self, proposal: &Proposal) -> Result<(i16, i32)> {
        let members = proposal.isr.iter().map(|(broker_id, broker_epoch)| BrokerState {
            broker_id: *broker_id,
            broker_epoch: *broker_epoch,
            ..BrokerState::default()
        });
        let request = AlterPartitionRequest {
            broker_id: proposal.sender.0,
            broker_epoch: proposal.sender.1,
            topics: vec![ProposedTopic {
                topic_id: proposal.topic_id,
                partitions: vec![ProposedPartition {
                    partition_index: proposal.partition,
                    leader_epoch: proposal.leader_epoch,
                    partition_epoch: proposal.partition_epoch,
                    new_isr_with_epochs: members.collect(),
                    leader_recovery_state: i8::from(proposal.is_recovering),
                    ..ProposedPartition::default()
                }],
                ..ProposedTopic::default()
            }],
            ..AlterPartitionRequest::default()
        };
        let response: AlterPartitionResponse =
            self.ask_controller(3, request.into())?.try_into()?;
        if response.error_code != 0 {
            return Ok((response.error_code, -1));
        }
        let reported = response.topics.first().and_then(|topic| topic.partitions.first());
        let reported = reported.context("the response has no partition")?;
        Ok((reported.error_code, reported.partition_epoch))
    }
}
