//! Quorum, metadata and AlterPartition requests on any backend.

use anyhow::{Context, Result};
use protocol::messages::CreateTopicsResponse;
use protocol::{RequestBody, Uuid};

use super::{Backend, Node, PendingRequest};
use crate::client::{create_topic_request, describe_quorum_request, metadata_request};
use crate::harness::{
    Proposal, QuorumMembers, add_voter_request, broker_ids, quorum_of, remove_voter_request,
    voter_change_error,
};

const BROKERS_VERSION: i16 = 12;

/// The quorum leader according to one node.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct QuorumView {
    /// The active controller.
    pub leader: Node,
    /// The quorum's leader epoch.
    pub epoch: i32,
}

fn brokers_request() -> RequestBody {
    metadata_request(Some(&[])).into()
}

impl dyn Backend + '_ {
    /// Sends DescribeQuorum. Returns the leader and epoch, or Kafka's error code.
    pub fn quorum(&mut self, node: Node) -> Result<std::result::Result<QuorumView, i16>> {
        let reported = quorum_of(self.request(node, 2, describe_quorum_request())?)?;
        Ok(reported.map(|reported| QuorumView {
            leader: reported.leader_id,
            epoch: reported.leader_epoch,
        }))
    }

    /// Sends DescribeQuorum. Returns the voters and observers, or Kafka's error code.
    pub fn quorum_members(
        &mut self,
        node: Node,
    ) -> Result<std::result::Result<QuorumMembers, i16>> {
        QuorumMembers::of(self.request(node, 2, describe_quorum_request())?)
    }

    /// Sends AddRaftVoter without waiting for the response.
    pub fn send_add_voter(&mut self, node: Node, voter: (Node, Uuid)) -> Result<PendingRequest> {
        self.send(node, 1, add_voter_request(voter).into())
    }

    /// Sends RemoveRaftVoter without waiting for the response.
    pub fn send_remove_voter(&mut self, node: Node, voter: (Node, Uuid)) -> Result<PendingRequest> {
        self.send(node, 0, remove_voter_request(voter).into())
    }

    /// Waits for the response to a voter change and returns its error code.
    pub fn voters_changed(&mut self, sent: PendingRequest) -> Result<i16> {
        voter_change_error(&self.answer(sent)?)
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
        Ok(broker_ids(&self.answer(sent)?.try_into()?))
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
        proposal.send(|version, request| self.ask_controller(version, request))
    }
}
