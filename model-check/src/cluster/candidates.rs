//! Finds the steps that a state allows.

use protocol::Offset;

use super::steps::is_fetch;
use super::{BrokerStep, Choice, Ids, Node, State, Step, Stepper};
use crate::log::{Outage, Shutdown};
use crate::operation::Operation;
use crate::replica::Replica;
use crate::shared::Shared;

impl Stepper<'_> {
    /// Calls `found` with each state that one fault, or else one other step, leads to.
    pub(crate) fn successors(
        &mut self,
        before: &State,
        faults: bool,
        mut found: impl FnMut(Choice, State),
    ) {
        if faults && before.faults_left(&self.model.settings) == 0 {
            return;
        }
        let settings = &self.model.settings;
        let mut found = |choice, mut state: State| {
            if let Some(left) =
                state.left.with_min_isr(state.controller.facts.min_isr as u8, settings)
            {
                state.left = left;
                found(choice, state);
            }
        };
        let mut steps = std::mem::take(&mut self.steps);
        self.candidates(before, faults, &mut steps);
        for step in steps.drain(..) {
            use BrokerStep::{AlterPartitionRequest, Halt, Metadata};
            let (choice, mut may_delay) =
                (Choice { step, delayed: Ids::default() }, Ids::default());
            let next = self.advance(before, choice, &mut |taken, _| {
                if let Step::Broker(id, Halt | Metadata | AlterPartitionRequest) = taken {
                    may_delay = may_delay.with(id);
                }
            });
            let Some(state) = next.filter(|it| it != before) else { continue };
            found(choice, state);
            if !self.has_delays || state.left.delays == 0 {
                continue;
            }
            for choice in may_delay.subsets().map(|delayed| Choice { step, delayed }) {
                if let Some(state) = self.advance(before, choice, &mut |_, _| ()) {
                    found(choice, state);
                }
            }
        }
        self.steps = steps;
    }

    /// Adds the faults that `state` may allow to `steps`, or else its other steps.
    fn candidates(&mut self, state: &State, faults: bool, steps: &mut Vec<Step>) {
        use BrokerStep::*;
        let may_delay = self.has_delays && state.left.delays > 0;
        for id in self.ids() {
            let Node { replica, backlog, abandoned, response } = *state.node(id);
            let mut add = |step, is_possible: bool| {
                steps.extend(is_possible.then_some(Step::Broker(id, step)))
            };
            if state.is_spare(id) && (faults || state.left.operations == 0) {
                continue;
            }
            if faults {
                add(Halt, replica.is_running);
                if replica.is_running && state.left.partitions > 0 {
                    add(Fence, state.controller.is_active(id.into()));
                    replica
                        .lagging_followers()
                        .subsets()
                        .for_each(|ids| add(ExpireFollowers(ids), true));
                }
                continue;
            }
            add(AbandonedFetch, abandoned.is_some());
            if !replica.is_running {
                self.outages(state, replica).for_each(|outage| add(Restart(outage), true));
                continue;
            }
            let (is_leader, may_delete) = (replica.facts.is_leader, state.left.deletions > 0);
            add(Produce, is_leader && state.left.records > 0);
            add(Fetch, replica.request.is_some());
            add(FetchWithoutResponse, may_delay && replica.request.is_some_and(|it| is_fetch(&it)));
            let is_proposing = replica.proposal.is_some() && response.is_none();
            add(AlterPartitionRequest, is_proposing);
            add(RepeatAlterPartition, is_proposing && may_delay && state.repeated.is_none());
            add(AbandonedAlterPartition, state.repeated.is_some_and(|(sender, _)| sender == id));
            add(AlterPartitionResponse, response.is_some());
            add(Metadata, backlog.is_some());
            add(Heartbeat, state.controller.awaits_heartbeat(id.into()));
            add(DeleteRecords, may_delete && is_leader);
            add(Retention, may_delete && replica.has_log);
        }
        if !faults && state.left.operations > 0 {
            steps.extend(self.operations(state).map(Step::Operation));
        }
        let partition = &state.controller.partition;
        if !faults && !partition.has_preferred_leader() {
            steps.push(Step::Rebalance);
        }
        if !faults && !partition.has_leader() {
            steps.push(Step::ExpireRecovery);
        }
    }

    fn outages(
        &mut self,
        state: &State,
        replica: Shared<Replica>,
    ) -> impl Iterator<Item = Outage> + use<> {
        let (mut all, logs) = (Vec::new(), &self.model.logs);
        // No checkpoint concerns a stray.
        let (log, high_watermark) = if replica.has_log {
            (replica.log, replica.high_watermark())
        } else {
            (logs.empty(), Offset::ZERO)
        };
        for shutdown in [Shutdown::Crash, Shutdown::Clean, Shutdown::PowerLoss, Shutdown::Wipe] {
            if state.left.after_shutdown(shutdown).is_some() {
                let find = || logs.outages(log, high_watermark, shutdown);
                all.extend_from_slice(self.outages.entry((replica, shutdown)).or_insert_with(find));
            }
        }
        all.into_iter()
    }

    /// The controller decides which of these it accepts.
    fn operations(&self, state: &State) -> impl Iterator<Item = Operation> {
        let targets = self.ids().fold(Ids::default(), Ids::with).subsets();
        let minimums =
            (1..=self.model.settings.brokers).filter(|value| *value != state.controller.min_isr);
        let stopped =
            self.ids().filter(|id| !state.node(*id).replica.is_running && !state.is_spare(*id));
        targets
            .map(Operation::Reassign)
            .chain(minimums.map(Operation::SetMinIsr))
            .chain(stopped.map(Operation::Unregister))
            .chain([Operation::CancelReassignment, Operation::FailOver])
    }
}
