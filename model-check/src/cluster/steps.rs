//! Finds the steps that a state allows, and takes them.

use ::controller::internal::Timeout;
use foldhash::HashMap;
use protocol::{BrokerEpoch, NodeId};
use replication::isr::AlterPartitionErrorKind;
use replication::{AlterPartitionResponse, PartitionError};

use super::{Backlog, BrokerStep, Budget, Choice, History, Id, Ids, Model, Node, State, Step};
use crate::controller::{self, Controller};
use crate::log::{Outage, Shutdown};
use crate::messages::{Metadata, Query, Request, Response};
use crate::records::Records;
use crate::replica::{self, Input, Replica};
use crate::settings::MAX_REPLICAS;
use crate::shape::MAX_PARTITION_EPOCH;
use crate::shared::Shared;

struct ControllerTransition {
    next: Shared<Controller>,
    updates: Vec<(NodeId, Shared<Metadata>)>,
    response: Option<Shared<AlterPartitionResponse>>,
}

type Backlogs = HashMap<(Option<Shared<Backlog>>, Shared<Metadata>), Shared<Backlog>>;

/// Takes steps on one thread, and remembers the transitions of the components.
pub(crate) struct Stepper<'a> {
    pub(crate) model: &'a Model,
    replicas: HashMap<(Shared<Replica>, Input), (Shared<Replica>, replica::Output)>,
    controllers: HashMap<(Shared<Controller>, controller::Input), ControllerTransition>,
    backlogs: Backlogs,
    joins: HashMap<(Shared<Controller>, NodeId), Shared<Metadata>>,
    outages: HashMap<(Shared<Replica>, Shutdown), Vec<Outage>>,
    /// A buffer for [`Self::successors`].
    steps: Vec<Step>,
    /// Whether a step was left out because it exceeds the bound on leader epochs.
    pub(crate) has_reached_last_epoch: bool,
}

impl<'a> Stepper<'a> {
    pub(crate) fn new(model: &'a Model) -> Self {
        Self {
            model,
            replicas: HashMap::default(),
            controllers: HashMap::default(),
            backlogs: HashMap::default(),
            joins: HashMap::default(),
            outages: HashMap::default(),
            steps: Vec::new(),
            has_reached_last_epoch: false,
        }
    }

    fn ids(&self) -> impl Iterator<Item = Id> + use<> {
        (1..=self.model.settings.replicas).map(Id)
    }

    /// The state in which every broker has learned of the new partition.
    pub(crate) fn created(&mut self) -> State {
        let (model, settings) = (self.model, &self.model.settings);
        let node = |id| {
            let replica = Replica::new(model, id, BrokerEpoch(1), model.logs.empty(), None);
            Node { replica: model.share(replica), backlog: None, abandoned: None, response: None }
        };
        let mut state = State {
            controller: model.controllers.share(Controller::new(settings)),
            nodes: [node(NodeId(1)); MAX_REPLICAS],
            committed: Records::default(),
            acknowledged: Records::default(),
            left: Budget {
                partitions: settings.faults,
                elections: settings.epochs,
                power_losses: settings.power_losses,
                wipes: settings.wipes,
                records: settings.records,
                deletions: settings.deletions,
                delays: settings.delays + settings.all_faults(),
            },
            history: History::default(),
        };
        for id in settings.brokers() {
            *state.node_mut(id) = node(id);
            self.join(&mut state, id);
        }
        state
    }

    /// The steps from [`Self::created`] to the start of the search: each follower fetches once.
    pub(crate) fn prelude(&self) -> Vec<Choice> {
        self.ids()
            .skip(1)
            .map(|id| Choice { step: Step::Broker(id, BrokerStep::Fetch), delayed: Ids::default() })
            .collect()
    }

    /// Adds the faults that `state` may allow to `steps`, or else its other steps.
    fn candidates(&mut self, state: &State, faults: bool, steps: &mut Vec<Step>) {
        use BrokerStep::*;
        let settings = &self.model.settings;
        for id in self.ids() {
            let Node { replica, backlog, abandoned, response } = *state.node(id);
            let mut add = |step, is_possible: bool| {
                steps.extend(is_possible.then_some(Step::Broker(id, step)))
            };
            if faults {
                add(Halt, replica.is_running);
                if replica.is_running && state.left.partitions > 0 {
                    add(Fence, settings.recovery_timeouts || state.controller.is_active(id.into()));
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
            let (is_leader, may_delete) = (replica.state.is_leader(), state.left.deletions > 0);
            add(Produce, is_leader && state.left.records > 0);
            add(Fetch, replica.request.is_some());
            add(
                FetchWithoutResponse,
                state.left.delays > 0 && replica.request.is_some_and(|it| is_fetch(&it)),
            );
            add(AlterPartitionRequest, replica.proposal.is_some() && response.is_none());
            add(AlterPartitionResponse, response.is_some());
            add(Metadata, backlog.is_some());
            add(Heartbeat, true);
            add(DeleteRecords, may_delete && is_leader);
            add(Retention, may_delete);
        }
        let partition = &state.controller.partition;
        if !faults && !partition.has_preferred_leader() {
            steps.push(Step::Rebalance);
        }
        if !faults && !partition.has_leader() && settings.recovery_timeouts {
            steps.extend([Step::EndRecoveryWait, Step::ExpireRecovery]);
        }
    }

    fn outages(
        &mut self,
        state: &State,
        replica: Shared<Replica>,
    ) -> impl Iterator<Item = Outage> + use<> {
        let mut all = Vec::new();
        for shutdown in [Shutdown::Crash, Shutdown::Clean, Shutdown::PowerLoss, Shutdown::Wipe] {
            if state.left.clone().of(shutdown).is_none_or(|left| *left > 0) {
                let find =
                    || self.model.logs.outages(replica.log, replica.high_watermark(), shutdown);
                all.extend_from_slice(self.outages.entry((replica, shutdown)).or_insert_with(find));
            }
        }
        all.into_iter()
    }

    /// Takes a step and those that it forces, and reports each to `observe`. Returns `None` if the
    /// step is impossible or exceeds a bound.
    pub(crate) fn advance(
        &mut self,
        before: &State,
        Choice { step, delayed }: Choice,
        observe: &mut impl FnMut(Step, &State),
    ) -> Option<State> {
        let is_late = |id: Id| {
            delayed.contains(id)
                || step == Step::Broker(id, BrokerStep::Fence)
                || before.node(id).is_waiting()
        };
        let (mut state, mut next) = (*before, Some(step));
        state.left.delays = state.left.delays.checked_sub(delayed.0.count_ones() as u8)?;
        while let Some(step) = next {
            let before = state;
            self.take(&mut state, step)?;
            if let Step::Broker(id, BrokerStep::Halt | BrokerStep::Metadata) = step {
                abandon(state.node_mut(id), &before.node(id).replica, delayed.contains(id));
            }
            observe(step, &state);
            next = self.ids().find_map(|id| {
                Some(Step::Broker(id, self.forced_step(&mut state, id, is_late(id))?))
            });
        }
        // A delay must leave a message in flight.
        let is_used = |id: NodeId| {
            state.node(id).is_waiting() || state.node(id).abandoned != before.node(id).abandoned
        };
        delayed.iter().all(is_used).then_some(state)
    }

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
            for choice in may_delay.subsets().map(|delayed| Choice { step, delayed }) {
                if let Some(state) = self.advance(before, choice, &mut |_, _| ()) {
                    found(choice, state);
                }
            }
        }
        self.steps = steps;
    }

    /// The next delivery of a message between this broker and the controller, unless the broker
    /// `is_late` and another step can depend on the delay.
    fn forced_step(&mut self, state: &mut State, id: Id, is_late: bool) -> Option<BrokerStep> {
        if state.node(id).abandoned.is_some_and(|request| is_futile(state, &request)) {
            state.node_mut(id).abandoned = None;
        }
        let Node { replica, backlog, response, .. } = *state.node(id);
        if let Some((_, proposal)) = replica.proposal {
            if let Some(response) = response {
                if !is_late || replica.ignores_proposal() || is_outdated(&response) {
                    return Some(BrokerStep::AlterPartitionResponse);
                }
            } else {
                let input = controller::Input::AlterPartition(id.into(), proposal);
                let transition = self.controller_after(state.controller, input);
                let is_rejected = transition.next == state.controller
                    && transition.response.is_some_and(|it| is_outdated(&it));
                if !is_late || is_rejected {
                    return Some(BrokerStep::AlterPartitionRequest);
                }
            }
        }
        // A follower that cannot fetch has no use for its old metadata.
        let (next, _) = self.replica_after(replica, Input::Metadata(backlog?.first));
        let is_idle = !replica.state.is_leader()
            && replica.request.is_none_or(|request| is_futile(state, &request))
            && next.high_watermark() == replica.high_watermark()
            && next.log.contents.records == replica.log.contents.records;
        (!is_late || is_idle || next == replica).then_some(BrokerStep::Metadata)
    }

    fn take(&mut self, state: &mut State, step: Step) -> Option<()> {
        let timeout = |timeout| controller::Input::Timeout(timeout);
        match step {
            Step::Broker(id, step) => self.take_at(state, id.into(), step)?,
            Step::Rebalance => self.run_controller(state, timeout(Timeout::Rebalance))?,
            Step::EndRecoveryWait => self.run_controller(state, timeout(Timeout::RecoveryWait))?,
            Step::ExpireRecovery => self.run_controller(state, timeout(Timeout::Recovery))?,
        }
        state.history.faults += u8::from(step.is_fault());
        state.left.delays = state.left.delays.checked_sub(step.is_fault().into())?;
        state.left.partitions = state.left.partitions.min(state.faults_left(&self.model.settings));
        Some(())
    }

    fn take_at(&mut self, state: &mut State, id: NodeId, step: BrokerStep) -> Option<()> {
        let Node { replica, backlog, abandoned, response } = *state.node(id);
        let expiry = controller::Input::Timeout(Timeout::Session(id));
        match step {
            BrokerStep::Produce => {
                state.left.records -= 1;
                self.change_replica(state, id, Input::Produce)?;
            }
            BrokerStep::Fetch | BrokerStep::FetchWithoutResponse => {
                let response = self.serve(state, replica.request?)?;
                state.left.delays =
                    state.left.delays.checked_sub((step != BrokerStep::Fetch).into())?;
                self.run_replica(
                    state,
                    id,
                    Input::Response((step == BrokerStep::Fetch).then_some(response)),
                );
            }
            BrokerStep::AbandonedFetch => {
                let request = abandoned?;
                state.node_mut(id).abandoned = None;
                self.change_replica(state, request.leader, Input::Request(request))?;
            }
            BrokerStep::AlterPartitionRequest => {
                let input = controller::Input::AlterPartition(id, replica.proposal.as_ref()?.1);
                state.node_mut(id).response =
                    self.controller_after(state.controller, input).response;
                self.run_controller(state, input)?;
            }
            BrokerStep::AlterPartitionResponse => {
                state.node_mut(id).response = None;
                self.run_replica(state, id, Input::AlterPartition(response?));
            }
            BrokerStep::Metadata => {
                state.node_mut(id).backlog = backlog?.rest;
                self.run_replica(state, id, Input::Metadata(backlog?.first));
            }
            BrokerStep::Heartbeat => {
                self.run_controller(state, controller::Input::Heartbeat(id, replica.heartbeat))?;
                if replica.heartbeat.is_log_missing && state.controller.is_active(id) {
                    self.run_replica(state, id, Input::Unfenced);
                }
            }
            BrokerStep::DeleteRecords | BrokerStep::Retention => {
                state.left.deletions -= 1;
                let input = if step == BrokerStep::Retention {
                    Input::Retention
                } else {
                    Input::DeleteRecords
                };
                self.change_replica(state, id, input)?;
            }
            BrokerStep::Restart(outage) => self.restart(state, id, outage)?,
            BrokerStep::Halt => {
                self.run_replica(state, id, Input::Halt);
                let node = state.node_mut(id);
                (node.backlog, node.response) = (None, None);
                self.run_controller(state, expiry)?;
            }
            BrokerStep::Fence => {
                state.left.partitions -= 1;
                self.run_controller(state, expiry)?;
            }
            BrokerStep::ExpireFollowers(ids) => {
                state.left.partitions -= 1;
                self.change_replica(state, id, Input::ExpireFollowers(ids))?;
            }
        }
        Some(())
    }

    fn restart(&mut self, state: &mut State, id: NodeId, outage: Outage) -> Option<()> {
        if let Some(left) = state.left.of(outage.shutdown) {
            *left -= 1;
        }
        self.run_controller(state, controller::Input::Register(id, outage.shutdown))?;
        let is_wiped = outage.shutdown == Shutdown::Wipe;
        let is_log_missing = is_wiped && state.controller.must_report_missing(id);
        self.run_replica(state, id, Input::Restart(outage, is_log_missing));
        self.join(state, id);
        if is_wiped {
            self.run_controller(state, controller::Input::AssignDirectory(id))
        } else {
            Some(())
        }
    }

    /// Applies the controller's current metadata.
    fn join(&mut self, state: &mut State, id: NodeId) {
        let find = || self.model.metadata.share(state.controller.metadata(id));
        let metadata = *self.joins.entry((state.controller, id)).or_insert_with(find);
        self.run_replica(state, id, Input::Metadata(metadata));
    }

    fn serve(&mut self, state: &mut State, request: Shared<Request>) -> Option<Response> {
        let is_running = state.node(request.leader).replica.is_running;
        is_running.then(|| self.run_replica(state, request.leader, Input::Request(request)))?
    }

    /// Like [`Self::run_replica`], but fails if nothing changes.
    fn change_replica(&mut self, state: &mut State, id: NodeId, input: Input) -> Option<()> {
        let before = state.node(id).replica;
        self.run_replica(state, id, input);
        (state.node(id).replica != before).then_some(())
    }

    fn run_replica(&mut self, state: &mut State, id: NodeId, input: Input) -> Option<Response> {
        let (replica, output) = self.replica_after(state.node(id).replica, input);
        state.node_mut(id).replica = replica;
        state.acknowledged = state.acknowledged | output.acknowledged;
        state.history.has_truncation |= output.has_truncated;
        if replica.state.is_leader() {
            state.committed =
                state.committed | replica.log.contents.records.below(replica.high_watermark());
        }
        output.response
    }

    fn replica_after(
        &mut self,
        replica: Shared<Replica>,
        input: Input,
    ) -> (Shared<Replica>, replica::Output) {
        *self.replicas.entry((replica, input)).or_insert_with(|| {
            let mut next = Replica::clone(&replica);
            let output = next.apply(self.model, input);
            (self.model.share(next), output)
        })
    }

    /// Fails if an epoch exceeds its bound.
    fn run_controller(&mut self, state: &mut State, input: controller::Input) -> Option<()> {
        let next = self.controller_after(state.controller, input).next;
        let elections =
            self.model.settings.epochs.checked_sub(next.partition.leader_epoch.get() as u8);
        let elections =
            elections.filter(|_| next.partition.partition_epoch.get() < MAX_PARTITION_EPOCH);
        self.has_reached_last_epoch |= elections.is_none();
        state.left.elections = elections?;
        if next == state.controller {
            return Some(());
        }
        for (id, metadata) in &self.controllers[&(state.controller, input)].updates {
            let node = state.node_mut(*id);
            if node.replica.is_running {
                node.backlog = Some(push(self.model, &mut self.backlogs, node.backlog, *metadata));
            }
        }
        let (old, new) = (&state.controller.partition, &next.partition);
        state.history.has_election |= new.has_leader() && new.leader_epoch != old.leader_epoch;
        state.history.has_isr_change |= new.isr != old.isr;
        state.controller = next;
        Some(())
    }

    fn controller_after(
        &mut self,
        controller: Shared<Controller>,
        input: controller::Input,
    ) -> &ControllerTransition {
        let model = self.model;
        self.controllers.entry((controller, input)).or_insert_with(|| {
            let mut next = Controller::clone(&controller);
            let controller::Output { updates, response } = next.apply(input);
            ControllerTransition {
                next: model.controllers.share(next),
                updates: updates
                    .into_iter()
                    .map(|(id, it)| (id, model.metadata.share(it)))
                    .collect(),
                response: response.map(|it| model.responses.share(it)),
            }
        })
    }
}

impl Budget {
    /// What a shutdown of this kind uses, besides the fault of going down.
    fn of(&mut self, shutdown: Shutdown) -> Option<&mut u8> {
        match shutdown {
            Shutdown::Crash | Shutdown::Clean => None,
            Shutdown::PowerLoss => Some(&mut self.power_losses),
            Shutdown::Wipe => Some(&mut self.wipes),
        }
    }
}

fn push(
    model: &Model,
    known: &mut Backlogs,
    backlog: Option<Shared<Backlog>>,
    last: Shared<Metadata>,
) -> Shared<Backlog> {
    if let Some(known) = known.get(&(backlog, last)) {
        return *known;
    }
    let rest = backlog.map(|backlog| push(model, known, backlog.rest, last));
    let longer = model.backlogs.share(Backlog { first: backlog.map_or(last, |it| it.first), rest });
    known.insert((backlog, last), longer);
    longer
}

fn is_fetch(request: &Request) -> bool {
    matches!(request.query, Query::Fetch { .. })
}

/// Leaves the Fetch request that `replica` had in flight in the network, if it `is_delayed`. A
/// scenario can deliver only the last one to each leader.
fn abandon(node: &mut Node, replica: &Replica, is_delayed: bool) {
    let is_abandoned = |it: &Shared<Request>| is_fetch(it) && node.replica.request != Some(*it);
    if let Some(request) = replica.request.filter(is_abandoned) {
        let earlier = node.abandoned.filter(|earlier| earlier.leader != request.leader);
        node.abandoned = if is_delayed { Some(request) } else { earlier };
    }
}

/// Whether the request's leader is down, or rejects its epoch for good.
fn is_futile(state: &State, request: &Request) -> bool {
    let leader = state.node(request.leader).replica;
    let checked = leader.state.check_leader_epoch(request.leader_epoch);
    !leader.is_running || matches!(checked, Err(PartitionError::FencedLeaderEpoch { .. }))
}

/// Whether the controller has rejected a proposal for good, and the leader just waits for metadata.
fn is_outdated(response: &AlterPartitionResponse) -> bool {
    matches!(response, AlterPartitionResponse::Error(error)
        if AlterPartitionErrorKind::of(*error) == AlterPartitionErrorKind::AwaitMetadata)
}
