//! Takes a step, and those that it forces.

use ::controller::internal::Timeout;
use foldhash::HashMap;
use protocol::{BrokerEpoch, NodeId, Offset};
use replication::isr::AlterPartitionErrorKind;
use replication::{AlterPartitionResponse, IsrProposal, PartitionError};

use super::{Backlog, BrokerStep, Budget, Choice, History, Id, Ids, Model, Node, State, Step};
use crate::controller::{self, Controller};
use crate::log::{Outage, Shutdown};
use crate::messages::{Metadata, Query, Request, Response};
use crate::properties::unretained;
use crate::records::Records;
use crate::replica::{self, Input, Replica};
use crate::settings::MAX_REPLICAS;
use crate::shape::MAX_PARTITION_EPOCH;
use crate::shared::Shared;

pub(super) struct ControllerTransition {
    pub(super) next: Shared<Controller>,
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
    pub(super) outages: HashMap<(Shared<Replica>, Shutdown), Vec<Outage>>,
    /// A buffer for [`Self::successors`].
    pub(super) steps: Vec<Step>,
    /// Whether [`Self::successors`] may delay messages.
    pub(crate) has_delays: bool,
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
            has_delays: true,
            has_reached_last_epoch: false,
        }
    }

    pub(super) fn ids(&self) -> impl Iterator<Item = Id> + Clone + use<> {
        (1..=self.model.settings.brokers).map(Id)
    }

    /// The state in which every broker has learned of the new partition.
    pub(crate) fn created(&mut self) -> State {
        let (model, settings) = (self.model, &self.model.settings);
        let node = |id| {
            let replica = Replica::new(model, id, BrokerEpoch(1), model.logs.empty(), Offset::ZERO);
            Node { replica: model.share(replica), backlog: None, abandoned: None, response: None }
        };
        let mut state = State {
            controller: model.controllers.share(Controller::new(settings)),
            nodes: [node(NodeId(1)); MAX_REPLICAS],
            committed: Records::default(),
            acknowledged: Records::default(),
            destroyed: Records::default(),
            repeated: None,
            left: Budget::new(settings),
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
            .take(self.model.settings.replicas.into())
            .skip(1)
            .map(|id| Choice { step: Step::Broker(id, BrokerStep::Fetch), delayed: Ids::default() })
            .collect()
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
            if let Step::Broker(id, BrokerStep::Halt | BrokerStep::Metadata) = step {
                let replica = state.node(id).replica;
                self.take(&mut state, step)?;
                abandon(state.node_mut(id), &replica, delayed.contains(id));
            } else {
                self.take(&mut state, step)?;
            }
            observe(step, &state);
            next = self.ids().find_map(|id| {
                Some(Step::Broker(id, self.forced_step(&mut state, id, is_late(id))?))
            });
        }
        if state.repeated.is_some_and(|(id, proposal)| self.is_rejected(&state, id, proposal)) {
            state.repeated = None;
        }
        state.left = state.left.after_events_since(before.left)?;
        // A delay must leave a message in flight.
        let is_used = |id: NodeId| {
            state.node(id).is_waiting() || state.node(id).abandoned != before.node(id).abandoned
        };
        delayed.iter().all(is_used).then_some(state)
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
            } else if !is_late || self.is_rejected(state, id, proposal) {
                return Some(BrokerStep::AlterPartitionRequest);
            }
        }
        let metadata = backlog?.first;
        if !is_late {
            return Some(BrokerStep::Metadata);
        }
        let (next, _) = self.replica_after(replica, Input::Metadata(metadata));
        // A follower that cannot fetch has no use for its old metadata.
        let is_idle = !replica.facts.is_leader
            && replica.request.is_none_or(|request| is_futile(state, &request))
            && next.high_watermark() == replica.high_watermark()
            && next.log.contents.records == replica.log.contents.records;
        (is_idle || next == replica).then_some(BrokerStep::Metadata)
    }

    /// Whether the controller rejects a proposal for good, with no other effect.
    fn is_rejected(&mut self, state: &State, id: Id, proposal: Shared<IsrProposal>) -> bool {
        let input = controller::Input::AlterPartition(id.into(), proposal);
        let transition = self.controller_after(state.controller, input);
        transition.next == state.controller
            && transition.response.is_some_and(|response| is_outdated(&response))
    }

    fn take(&mut self, state: &mut State, step: Step) -> Option<()> {
        let timeout = |timeout| controller::Input::Timeout(timeout);
        match step {
            Step::Broker(id, step) => self.take_at(state, id.into(), step)?,
            Step::Operation(operation) => {
                let before = state.controller;
                self.run_controller(state, controller::Input::Operation(operation))?;
                if state.controller == before {
                    return None;
                }
                state.left.operations -= 1;
            }
            Step::Rebalance => self.run_controller(state, timeout(Timeout::Rebalance))?,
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
            BrokerStep::RepeatAlterPartition => {
                state.left.delays -= 1;
                state.repeated = Some((Id(id.get() as u8), replica.proposal.as_ref()?.1));
            }
            BrokerStep::AbandonedAlterPartition => {
                let (_, proposal) = state.repeated.take()?;
                self.run_controller(state, controller::Input::AlterPartition(id, proposal))?;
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
                state.repeated.take_if(|(sender, _)| id == (*sender).into());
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
        state.left = state.left.after_shutdown(outage.shutdown)?;
        self.run_controller(state, controller::Input::Register(id, outage.shutdown))?;
        let is_wiped = outage.shutdown == Shutdown::Wipe;
        let has_log = !is_wiped && state.node(id).replica.has_log;
        let is_log_missing = !has_log && state.controller.must_report_missing(id);
        self.run_replica(state, id, Input::Restart(outage, is_log_missing));
        if matches!(outage.shutdown, Shutdown::PowerLoss | Shutdown::Wipe) {
            state.destroyed = state.destroyed | unretained(state);
        }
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
        state.committed = state.committed | output.committed;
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

    pub(super) fn controller_after(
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

pub(super) fn is_fetch(request: &Request) -> bool {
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
