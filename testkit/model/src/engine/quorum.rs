//! `campaign`: makes a chosen controller the active one.

use super::state::timed_out;
use super::{Run, outcome};
use crate::driver::{LinkEffect, LinkFault};
use crate::error::{Error, Result};
use crate::{MessageType, NodeId, Outcome, Target};

impl Run<'_> {
    /// Forces elections until the candidate wins. In a quorum of three its rival can win too.
    pub(super) fn campaign(&mut self, target: &Target) -> Result<Outcome> {
        let node = self.resolve(target)?;
        if !self.process(node)?.controller {
            return Err(Error::invalid("node", format!("node {node} is not a controller")));
        }
        self.require_running("campaign", &[node])?;
        let (start, timeout) = (self.driver.running_time(), self.driver.timeout());
        loop {
            let snapshot = self.wait_for("an active controller", &|now| {
                now.active_controller.map(drop).ok_or_else(|| "there is none".to_owned())
            })?;
            let active = snapshot.active_controller.unwrap_or(node);
            if active == node {
                let controller_epoch = self.controller_epoch(&snapshot)?;
                let summary = format!("node {node} is the active controller");
                return Ok(Outcome { node: Some(node), controller_epoch, ..outcome(summary) });
            }
            if self.driver.running_time().saturating_sub(start) >= timeout {
                let state = format!("node {active} is the active controller");
                return Err(timed_out(timeout, &format!("node {node} to win an election"), &state));
            }
            let mut holds = Vec::new();
            let elected = self.depose(active, node, &mut holds);
            holds.into_iter().try_for_each(|id| self.driver.remove_fault(id, false))?;
            elected?;
        }
    }

    /// Silences the active controller, and leaves the others only their links to the candidate.
    fn depose(&mut self, active: NodeId, candidate: NodeId, holds: &mut Vec<u64>) -> Result<()> {
        let mut voters = self.driver.processes();
        voters.retain(|process| process.controller && process.id != candidate);
        let mut links = vec![(active, candidate)];
        links.extend(voters.iter().flat_map(|from| voters.iter().map(|to| (from.id, to.id))));
        for (from, to) in links.into_iter().filter(|(from, to)| from != to) {
            let effect = LinkEffect::Hold(MessageType::Raft);
            let hold = LinkFault { effect, from: Some(from), to: Some(to), plane: None };
            holds.push(self.driver.add_link_fault(hold)?);
        }
        self.waiting_for(format!("another controller to replace node {active}"));
        // If no majority remains without it, the election takes place once the holds end.
        let _ = self.poll(self.lag() * 4, |run| {
            let successor = run.driver.snapshot(false)?.active_controller;
            Ok(successor.filter(|node| *node != active).ok_or_else(String::new))
        })?;
        Ok(())
    }
}
