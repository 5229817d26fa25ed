//! Short forms of the actions that the scripts perform.

use anyhow::{Context, Result};
use testkit::model::action::{CreateTopic, Cut, Plane};
use testkit::model::{Action, Condition, NodeId, Outcome};

use crate::runner::{Runner, TOPIC};

/// The scenario's topic, which has one partition.
pub(super) fn topic(replicas: &[NodeId]) -> CreateTopic {
    CreateTopic::new(TOPIC).replicas(&[replicas])
}

/// Starts a condition on the scenario's partition.
pub(super) fn partition() -> Condition {
    Condition::on(TOPIC, 0)
}

/// Partitions `node` from all others on one plane.
pub(super) fn cut(node: NodeId, plane: Plane) -> Action {
    let mut cut = Cut::default();
    (cut.from, cut.plane) = (Some(node.into()), Some(plane));
    Action::Cut(cut)
}

/// Sends one CreateTopics request to `node`, for a topic with its only replica there.
pub(super) fn create_topic_on(node: NodeId, name: &str) -> Action {
    let mut create = CreateTopic::new(name).replicas(&[&[node]]);
    create.node = Some(node.into());
    create.into()
}

impl Runner<'_> {
    pub(super) fn act(&mut self, action: impl Into<Action>) -> Result<Outcome> {
        self.perform(&action.into(), None)
    }

    pub(super) fn wait(&mut self, condition: Condition) -> Result<Outcome> {
        self.act(Action::Wait(condition))
    }

    pub(super) fn expect(&mut self, what: &str, condition: Condition) -> Result<()> {
        self.perform(&Action::Expect(condition), Some(what)).map(drop)
    }

    /// Waits for a controller to be active in `epoch` or later. Returns it and its epoch.
    pub(super) fn controller_from(&mut self, epoch: i32) -> Result<(NodeId, i32)> {
        let mut condition = Condition::default();
        condition.min_controller_epoch = Some(epoch);
        let outcome = self.wait(condition)?;
        outcome.node.zip(outcome.controller_epoch).context("there is no active controller")
    }

    pub(super) fn expect_controller(
        &mut self,
        what: &str,
        (node, epoch): (NodeId, i32),
    ) -> Result<()> {
        let mut condition = Condition::default();
        (condition.controller, condition.controller_epoch) = (Some(node.into()), Some(epoch));
        self.expect(what, condition)
    }
}
