//! Steps that craft requests to the controller: voter changes (KIP-853) and AlterPartition.

use anyhow::{Context, Result};
use testkit::client::describe_quorum_request;
use testkit::harness::{
    PendingRequest, Proposal, QuorumMembers, Uuid, add_voter_request, remove_voter_request,
    voter_change_error,
};
use testkit::model::NodeId;

use super::success_or_error;
use crate::runner::{Runner, TOPIC};

impl Runner<'_> {
    /// Waits until the metadata log lists exactly these voters.
    pub fn until_voters(&mut self, witness: NodeId, expected: &[NodeId]) -> Result<()> {
        self.until_members(&format!("the voters are {expected:?}"), witness, |members| {
            // Voters without directory ids still come from the static configuration.
            members.voters.iter().all(|(_, directory)| *directory != Uuid::ZERO)
                && members.voters.iter().map(|(id, _)| id).eq(expected)
        })
    }

    /// Waits until a new controller is listed as an observer.
    pub fn until_catching_up(&mut self, witness: NodeId, learner: NodeId) -> Result<()> {
        self.until_members(&format!("controller {learner} is an observer"), witness, |members| {
            // Brokers are observers too, but have no directory id.
            members
                .observers
                .iter()
                .any(|(id, directory)| *id == learner && *directory != Uuid::ZERO)
        })
    }

    fn until_members(
        &mut self,
        what: &str,
        witness: NodeId,
        reached: impl Fn(&QuorumMembers) -> bool,
    ) -> Result<()> {
        self.until(what, |cluster| {
            let response = cluster.call(witness, 2, describe_quorum_request());
            matches!(response.and_then(QuorumMembers::of), Ok(Ok(members)) if reached(&members))
        })
    }

    /// Sends AddRaftVoter to `node` without waiting for the response.
    pub fn send_add_voter(&mut self, node: NodeId, voter: NodeId) -> Result<PendingRequest> {
        self.step(&format!("send AddRaftVoter to b{node} for controller {voter}"))?;
        let request = add_voter_request(self.voter_key(voter)?);
        self.cluster.send(node, 1, request)
    }

    /// Sends RemoveRaftVoter to `node` without waiting for the response.
    pub fn send_remove_voter(&mut self, node: NodeId, voter: NodeId) -> Result<PendingRequest> {
        self.step(&format!("send RemoveRaftVoter to b{node} for controller {voter}"))?;
        let request = remove_voter_request(self.voter_key(voter)?);
        self.cluster.send(node, 0, request)
    }

    fn voter_key(&mut self, voter: NodeId) -> Result<(NodeId, Uuid)> {
        let directory = self.cluster.drive(|driver| driver.directory_id(voter));
        Ok((voter, directory.context("the voter's directory id is not available")?))
    }

    /// Waits for the response to a voter change and returns its error code.
    pub fn voters_changed(&mut self, sent: PendingRequest) -> Result<i16> {
        let code = voter_change_error(&self.cluster.receive(sent)?)?;
        self.report(&success_or_error(code), code)
    }

    /// Sends the AlterPartition request that `what` describes. Returns the error code and partition
    /// epoch. Simulator only.
    pub fn propose(&mut self, what: &str, proposal: &Proposal) -> Result<(i16, i32)> {
        self.step(&format!("propose {what}"))?;
        let response = self
            .cluster
            .drive(|driver| proposal.send(|version, body| driver.call_controller(version, body)))?;
        self.report(&success_or_error(response.0), response)
    }

    /// Returns the controller's partition epoch. Simulator only.
    pub fn partition_epoch(&mut self) -> Result<i32> {
        let epoch = self.cluster.drive(|driver| driver.partition_epoch(TOPIC, 0));
        epoch.context("the partition epoch is not available")
    }

    /// Returns `node`'s broker epoch. Simulator only.
    pub fn broker_epoch(&mut self, node: NodeId) -> Result<i64> {
        let epoch = self.cluster.drive(|driver| driver.broker_epoch(node));
        epoch.with_context(|| format!("the broker epoch of b{node} is not available"))
    }
}
