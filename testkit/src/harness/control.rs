//! Builds the controller's requests that no action sends, and reads their responses.

use anyhow::{Context, Result, bail};
use protocol::messages::add_raft_voter_request::Listener;
use protocol::messages::alter_partition_request::{
    BrokerState, PartitionData as ProposedPartition, TopicData as ProposedTopic,
};
use protocol::messages::describe_quorum_response::{PartitionData, ReplicaState};
use protocol::messages::{
    AddRaftVoterRequest, AlterPartitionRequest, AlterPartitionResponse, DescribeQuorumResponse,
    RemoveRaftVoterRequest,
};
use protocol::{RequestBody, ResponseBody, Uuid};

use crate::model::NodeId;

/// Time allowed for a new voter to catch up.
const VOTER_TIMEOUT_MS: i32 = 10_000;

/// Quorum membership according to the active controller.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct QuorumMembers {
    /// Node id and directory id of each voter.
    pub voters: Vec<(NodeId, Uuid)>,
    /// Node id and directory id of each observer.
    pub observers: Vec<(NodeId, Uuid)>,
}

/// The fields of an AlterPartition request for one partition.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Proposal {
    /// The sender's id and broker epoch.
    pub sender: (NodeId, i64),
    /// Topic id.
    pub topic_id: Uuid,
    /// Partition index.
    pub partition: i32,
    /// The sender's leader epoch.
    pub leader_epoch: i32,
    /// The sender's partition epoch.
    pub partition_epoch: i32,
    /// Id and broker epoch of each proposed ISR member.
    pub isr: Vec<(NodeId, i64)>,
    /// Whether the leader is recovering from an unclean election.
    pub is_recovering: bool,
}

/// Extracts the quorum from a DescribeQuorum response, or else its error code.
pub(crate) fn quorum_of(response: DescribeQuorumResponse) -> Result<Result<PartitionData, i16>> {
    if response.error_code != 0 {
        return Ok(Err(response.error_code));
    }
    let reported = response.topics.into_iter().flat_map(|topic| topic.partitions).next();
    let reported = reported.context("the response has no partition")?;
    Ok(if reported.error_code == 0 { Ok(reported) } else { Err(reported.error_code) })
}

impl QuorumMembers {
    /// Reads a DescribeQuorum response. The inner error is Kafka's error code.
    ///
    /// # Errors
    /// The response has no partition.
    pub fn of(response: DescribeQuorumResponse) -> Result<Result<Self, i16>> {
        let named = |replicas: Vec<ReplicaState>| {
            replicas.iter().map(|it| (it.replica_id, it.replica_directory_id)).collect()
        };
        let members = |it: PartitionData| Self {
            voters: named(it.current_voters),
            observers: named(it.observers),
        };
        Ok(quorum_of(response)?.map(members))
    }
}

/// Builds an AddRaftVoter request (version 1) for a simulated controller's id and directory id.
pub fn add_voter_request((voter_id, voter_directory_id): (NodeId, Uuid)) -> AddRaftVoterRequest {
    let listener = Listener {
        name: "CONTROLLER".into(),
        host: format!("node{voter_id}"),
        port: 9093,
        ..Listener::default()
    };
    AddRaftVoterRequest {
        cluster_id: None,
        timeout_ms: VOTER_TIMEOUT_MS,
        voter_id,
        voter_directory_id,
        listeners: vec![listener],
        ..AddRaftVoterRequest::default()
    }
}

/// Builds a RemoveRaftVoter request for a controller's id and directory id.
pub fn remove_voter_request(
    (voter_id, voter_directory_id): (NodeId, Uuid),
) -> RemoveRaftVoterRequest {
    RemoveRaftVoterRequest { cluster_id: None, voter_id, voter_directory_id, ..Default::default() }
}

/// Returns the error code of an AddRaftVoter or RemoveRaftVoter response.
///
/// # Errors
/// The response is of another API.
pub fn voter_change_error(response: &ResponseBody) -> Result<i16> {
    match response {
        ResponseBody::AddRaftVoter(response) => Ok(response.error_code),
        ResponseBody::RemoveRaftVoter(response) => Ok(response.error_code),
        _ => bail!("expected an AddRaftVoter or RemoveRaftVoter response"),
    }
}

impl Proposal {
    /// Sends the proposal through `call`, as version 3 of AlterPartition. Returns the top-level or
    /// partition error code, and the partition epoch.
    ///
    /// # Errors
    /// `call` fails, or the response has no partition.
    pub fn send(
        &self,
        call: impl FnOnce(i16, RequestBody) -> Result<ResponseBody>,
    ) -> Result<(i16, i32)> {
        let members = self.isr.iter().map(|(broker_id, broker_epoch)| BrokerState {
            broker_id: *broker_id,
            broker_epoch: *broker_epoch,
            ..BrokerState::default()
        });
        let request = AlterPartitionRequest {
            broker_id: self.sender.0,
            broker_epoch: self.sender.1,
            topics: vec![ProposedTopic {
                topic_id: self.topic_id,
                partitions: vec![ProposedPartition {
                    partition_index: self.partition,
                    leader_epoch: self.leader_epoch,
                    partition_epoch: self.partition_epoch,
                    new_isr_with_epochs: members.collect(),
                    leader_recovery_state: i8::from(self.is_recovering),
                    ..ProposedPartition::default()
                }],
                ..ProposedTopic::default()
            }],
            ..AlterPartitionRequest::default()
        };
        let response: AlterPartitionResponse = call(3, request.into())?.try_into()?;
        if response.error_code != 0 {
            return Ok((response.error_code, -1));
        }
        let reported = response.topics.first().and_then(|topic| topic.partitions.first());
        let reported = reported.context("the response has no partition")?;
        Ok((reported.error_code, reported.partition_epoch))
    }
}
