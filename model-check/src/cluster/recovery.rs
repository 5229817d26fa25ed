//! Lets messages flow without further faults, to see whether the partition recovers.
//!
//! Restarts, late messages and heartbeats that unfence a broker cost no budget, and none can go on for
//! ever. So the search leads from every state to one that needs none of them, and only those are tried.
//! For the same reason, a trial ends once the replicas have advanced: the search tries that state too.

use ::controller::internal::Timeout;
use testkit::sim::internal::definitions::is_recovered;

use super::{BrokerStep, Choice, Id, Ids, State, Step, Stepper};
use crate::controller::Input;
use crate::records::MAX_RECORDS;

/// Enough to truncate and fetch every record twice, with an election and a reassignment.
const MAX_ROUNDS: u8 = 4 * MAX_RECORDS + 8;

/// A measure that cannot rise for ever.
fn progress(state: &State) -> i64 {
    let offsets = state
        .nodes
        .iter()
        .map(|node| node.replica.facts.log_end.get() + node.replica.facts.high_watermark.get());
    offsets.sum::<i64>() + state.controller.partition.isr.len() as i64
}

impl Stepper<'_> {
    /// Where rounds of heartbeats and fetches lead, if that is not to a recovered partition.
    pub(crate) fn stuck_state(&mut self, start: &State) -> Option<State> {
        let is_behind = |id| !start.node(id).replica.is_running || start.node(id).is_waiting();
        let mut involved = self.ids().filter(|id| !start.is_spare(*id));
        if involved.clone().any(is_behind) || involved.any(|id| self.can_be_unfenced(start, id)) {
            return None;
        }
        if !start.controller.partition.has_leader() && self.rebalance_elects(start) {
            return None;
        }
        let (mut state, initial) = (*start, progress(start));
        for _ in 0..MAX_ROUNDS {
            let (controller, running) =
                (state.controller, |id| Some(&state.node(id).replica.facts));
            if is_recovered(&controller.facts, controller.partition.is_reassigning(), running) {
                return None;
            }
            for id in self.ids().filter(|id| !start.is_spare(*id)) {
                let step = match state.node(id).replica.request {
                    Some(_) => BrokerStep::Fetch,
                    None if !state.controller.partition.has_leader() => BrokerStep::Heartbeat,
                    None => continue,
                };
                let choice = Choice { step: Step::Broker(id, step), delayed: Ids::default() };
                let Some(next) = self.advance(&state, choice, &mut |_, _| ()) else {
                    // The verdict reports the bound on leader epochs, of which a step can need two.
                    return (state.left.elections >= 2).then_some(state);
                };
                if progress(&next) > initial {
                    return None;
                }
                state = next;
            }
        }
        Some(state)
    }

    /// Under Kafka's rules, a replica with a new disk waits for the controller's periodic election.
    fn rebalance_elects(&mut self, state: &State) -> bool {
        let rebalance = Input::Timeout(Timeout::Rebalance);
        self.controller_after(state.controller, rebalance).next.partition.has_leader()
    }

    fn can_be_unfenced(&mut self, state: &State, id: Id) -> bool {
        let heartbeat = Input::Heartbeat(id.into(), state.node(id).replica.heartbeat);
        !state.controller.is_active(id.into())
            && self.controller_after(state.controller, heartbeat).next.is_active(id.into())
    }
}
