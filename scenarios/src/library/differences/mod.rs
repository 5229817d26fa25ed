//! The differences from Kafka that need a group member with the consumer protocol (KIP-848).

pub(super) mod assignment_sent_once;
pub(super) mod downgrade_rebalance_forgotten;

use anyhow::{Context, Result};
use testkit::harness::ErrorCode;
use testkit::model::internal::messages::{
    ConsumerGroupHeartbeatRequest, ConsumerGroupHeartbeatResponse,
};
use testkit::model::{Action, NodeId};

use crate::runner::{Runner, TOPIC};

const GROUP: &str = "g";

/// Moves the group's coordinator to another broker, and returns that once it has loaded the group.
fn move_coordinator(runner: &mut Runner<'_>) -> Result<NodeId> {
    let action = Action::from_parts("move-coordinator", serde_json::json!({ "group": GROUP }))?;
    runner.act(action)?.node.context("there is no coordinator")
}

/// A member that sends heartbeats only when the script does.
struct Member {
    id: &'static str,
    epoch: i32,
    coordinator: NodeId,
}

impl Member {
    /// Joins the group, and subscribes to the topic.
    fn join(runner: &mut Runner<'_>, coordinator: NodeId, id: &'static str) -> Result<Self> {
        runner.step(&format!("member {id} joins the group {GROUP}"))?;
        let mut member = Self { id, epoch: 0, coordinator };
        let request = ConsumerGroupHeartbeatRequest {
            rebalance_timeout_ms: 60_000,
            subscribed_topic_names: Some(vec![TOPIC.to_owned()]),
            topic_partitions: Some(Vec::new()),
            ..Default::default()
        };
        member.send(runner, request)?;
        Ok(member)
    }

    fn leave(mut self, runner: &mut Runner<'_>) -> Result<()> {
        runner.step(&format!("member {} leaves", self.id))?;
        self.epoch = -1;
        self.send(runner, Default::default()).map(drop)
    }

    /// Sends a heartbeat with the member's id and epoch, and adopts the epoch of the response.
    fn send(
        &mut self,
        runner: &mut Runner<'_>,
        mut request: ConsumerGroupHeartbeatRequest,
    ) -> Result<ConsumerGroupHeartbeatResponse> {
        (request.group_id, request.member_id) = (GROUP.to_owned(), self.id.to_owned());
        request.member_epoch = self.epoch;
        let response = runner.cluster.call(self.coordinator, 1, request)?;
        let error = ErrorCode::from_code(response.error_code);
        anyhow::ensure!(error == ErrorCode::None, "the heartbeat failed with {error}");
        self.epoch = response.member_epoch;
        Ok(response)
    }
}
