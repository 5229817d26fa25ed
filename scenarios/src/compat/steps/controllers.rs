//! Steps for the controller quorum and cluster metadata.

use anyhow::{Context, Result, bail};
use testkit::backend::{Between, Hold, Node, Process, QuorumView};

use crate::runner::{Runner, TOPIC};
use crate::steps::{error_name, success_or_error};

/// Maximum number of elections forced to move the active controller.
const ATTEMPTS: usize = 20;

impl Runner<'_> {
    /// Returns the quorum leader and epoch from the first running node that knows them.
    pub fn quorum(&mut self) -> Result<QuorumView> {
        for node in self.backend().nodes() {
            if self.backend().process(node) == Process::Runs
                && let Ok(Ok(view)) = self.backend().quorum(node)
            {
                return Ok(view);
            }
        }
        bail!("no node knows the active controller")
    }

    /// Returns the quorum leader and epoch according to `node`, or its error code.
    pub fn quorum_of(&mut self, node: Node) -> Result<std::result::Result<QuorumView, i16>> {
        self.step(&format!("send DescribeQuorum to b{node}"))?;
        let response = self.backend().quorum(node)?;
        let outcome = match response {
            Ok(view) => format!("controller {} is active", view.leader),
            Err(code) => format!("error {}", error_name(code)),
        };
        self.report(&outcome, response)
    }

    /// Waits until one of the two holds has caught a vote. Returns the node that cast it.
    pub fn until_voted(&mut self, votes: [(Node, Hold); 2]) -> Result<Node> {
        let [(_, one), (_, other)] = votes;
        self.backend().wait("a vote is held", &mut |backend| {
            backend.held(one) > 0 || backend.held(other) > 0
        })?;
        let given = votes.into_iter().find(|(_, hold)| self.backend_ref().held(*hold) > 0);
        let (voter, _) = given.context("no vote is held")?;
        self.flush()?;
        self.line(&format!("   now b{voter} has voted for the other surviving controller"));
        Ok(voter)
    }

    /// Waits until `witness` reports an active controller other than `old`.
    pub fn until_other_controller(&mut self, old: QuorumView, witness: Node) -> Result<QuorumView> {
        self.until_backend(
            "another controller is active",
            |backend| matches!(backend.quorum(witness), Ok(Ok(view)) if view.leader != old.leader),
        )?;
        let view = self.backend().quorum(witness)?;
        view.ok().context("the new active controller is no longer known")
    }

    /// Waits until one of `nodes` reports itself as the active controller.
    pub fn until_any_controller(&mut self, nodes: &[Node]) -> Result<QuorumView> {
        let mut response = None;
        self.until_backend(&format!("one of {nodes:?} is the active controller"), |backend| {
            response = nodes.iter().find_map(|node| {
                let view = backend.quorum(*node).ok()?.ok()?;
                (view.leader == *node).then_some(view)
            });
            response.is_some()
        })?;
        response.context("no active controller")
    }

    /// Forces elections until the active controller is not among `nodes`, then restores the
    /// partition's ISR and preferred leader.
    pub fn move_controller_off(&mut self, nodes: &[Node]) -> Result<QuorumView> {
        let isr = self.partition()?.isr;
        for _ in 0..ATTEMPTS {
            let view = self.quorum()?;
            if !nodes.contains(&view.leader) {
                if self.elect(false)? == 0 {
                    self.until_backend("the preferred replica is the leader", |backend| {
                        let response = backend.partition(TOPIC).map(|view| view.leader);
                        response.is_ok_and(|leader| {
                            backend.replica(leader, TOPIC).is_ok_and(|r| r.leads)
                        })
                    })?;
                }
                return Ok(view);
            }
            let witness = self.backend().nodes().into_iter().find(|node| *node != view.leader);
            self.isolate(view.leader, Between::Controllers)?;
            self.until_other_controller(view, witness.context("the cluster has only one node")?)?;
            // Wait for the fencing here; later it would move partition leadership mid-scenario.
            let rest: Vec<Node> = isr.iter().copied().filter(|node| *node != view.leader).collect();
            self.until_isr(&rest)?;
            self.heal()?;
            self.until_isr(&isr)?;
        }
        bail!("cannot move the active controller off {nodes:?}")
    }

    /// Sends CreateTopics to `node` and returns the error code.
    pub fn try_create_topic(&mut self, node: Node, topic: &str) -> Result<i16> {
        self.step(&format!("send CreateTopics to b{node} for topic '{topic}'"))?;
        let sent = self.backend().send_create_topic(node, topic, &[node])?;
        let code = self.backend().topic_created(sent)?;
        let outcome = success_or_error(code);
        self.report(&outcome, code)
    }

    /// Waits until `node`'s metadata includes `topic`.
    pub fn until_topic(&mut self, node: Node, topic: &str) -> Result<()> {
        self.until_backend(&format!("b{node}'s metadata includes topic '{topic}'"), |backend| {
            backend.topic_id(node, topic).is_ok()
        })
    }

    /// Returns whether `node`'s metadata includes `topic`.
    pub fn topic_known(&mut self, node: Node, topic: &str) -> Result<bool> {
        self.flush()?;
        Ok(self.backend().topic_id(node, topic).is_ok())
    }

    /// Returns the ids of all nodes.
    pub fn nodes(&self) -> Vec<Node> {
        self.backend_ref().nodes()
    }

    /// Returns the brokers in `node`'s Metadata response.
    pub fn live_brokers(&mut self, node: Node) -> Result<Vec<Node>> {
        self.flush()?;
        self.backend().live_brokers(node)
    }

    /// Waits until `node`'s Metadata response lists exactly these brokers.
    pub fn until_live(&mut self, node: Node, brokers: &[Node]) -> Result<()> {
        self.until_backend(&format!("b{node}'s metadata lists brokers {brokers:?}"), |backend| {
            backend.live_brokers(node).is_ok_and(|live| live == brokers)
        })
    }
}
