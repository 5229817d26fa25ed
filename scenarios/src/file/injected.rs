//! The faults and triggers that a file's steps have injected, and their hits.

use testkit::client::CLIENT_ID;
use testkit::model::{Action, ClientFault, ClientFaultAction, Driver};

use super::Trigger;

/// A client fault that hits no more requests than this is brief.
const MAX_BRIEF_HITS: u64 = 3;
/// Nor is a delay of this length brief.
const LONG_DELAY_MS: u64 = 5000;

/// A `trigger` or `client-fault` step that has run.
#[derive(Clone, PartialEq, Debug)]
#[non_exhaustive]
pub struct FaultUse {
    /// The step's line.
    pub line: usize,
    /// The fault's id, by which the journal refers to it.
    pub id: u64,
    /// Whether the step is a trigger.
    pub is_trigger: bool,
    /// The fault. A trigger's is a `pause`.
    pub fault: ClientFault,
    /// The number of requests that it affected.
    pub hits: u64,
    /// Whether it is a trigger with a step that was allowed to fail, and did.
    pub(crate) has_skipped_step: bool,
}

impl FaultUse {
    fn new(line: usize, id: u64, is_trigger: bool, fault: &ClientFault) -> Self {
        Self { line, id, is_trigger, fault: fault.clone(), hits: 0, has_skipped_step: false }
    }

    /// Describes a fault that affected no request.
    pub(super) fn omission(&self) -> Option<String> {
        let step = if self.is_trigger { "trigger" } else { "client fault" };
        let Self { line, fault, hits, .. } = self;
        (*hits == 0).then(|| format!("never reached: the {step} on line {line} ({fault})"))
    }
}

/// The faults of one run.
#[derive(Debug, Default)]
pub(crate) struct Injected {
    pub(crate) client_faults: Vec<FaultUse>,
    /// The ids of the network faults, including those that have been removed.
    pub(crate) network_faults: Vec<u64>,
    /// The triggers that have not fired, each with its index in `client_faults`.
    armed: Vec<(usize, Trigger)>,
    /// Whether a client fault is waiting for its first request.
    pub(crate) is_waiting: bool,
    /// Whether an action may have made a broker refuse connections.
    pub(super) may_have_refused: bool,
}

impl Injected {
    pub(super) fn observe(&mut self, action: &Action) {
        use Action::*;
        self.may_have_refused |= match action {
            ClientFault(fault) => fault.action == ClientFaultAction::Unreachable,
            Release(_) | Heal | Wait(_) | Expect(_) | CreateTopic(_) | Compact(_) => false,
            Produce(_) | AwaitProduce | Commit(_) | Abort(_) => false,
            MoveLeader(_) | MoveCoordinator(_) | ExpireMember(_) | ExpireTransaction(_) => false,
            _ => true,
        };
    }

    pub(super) fn add(&mut self, line: usize, id: u64, fault: &ClientFault) {
        self.client_faults.push(FaultUse::new(line, id, false, fault));
    }

    pub(super) fn arm(&mut self, line: usize, id: u64, trigger: &Trigger) {
        self.armed.push((self.client_faults.len(), trigger.clone()));
        self.client_faults.push(FaultUse::new(line, id, true, &trigger.pause));
    }

    /// Updates the hits, and forgets the triggers that a step has removed.
    pub(super) fn refresh(&mut self, driver: &mut dyn Driver) {
        self.is_waiting = false;
        for (index, used) in self.client_faults.iter_mut().enumerate() {
            match driver.hits(used.id) {
                Some(0) => self.is_waiting = true,
                Some(hits) => used.hits = hits,
                None => self.armed.retain(|(armed, _)| *armed != index),
            }
        }
    }

    /// The ids of the client faults that were outages or long delays, or were to hit many requests.
    pub(super) fn long_faults(&self) -> Vec<u64> {
        let is_long = |FaultUse { fault, .. }: &&FaultUse| match fault.action {
            ClientFaultAction::Unreachable | ClientFaultAction::BlackHole => true,
            ClientFaultAction::Pause
            | ClientFaultAction::MaxVersion
            | ClientFaultAction::LimitFetch => false,
            _ if fault.delay_ms.is_some_and(|ms| ms >= LONG_DELAY_MS) => true,
            _ => fault.count.is_none_or(|count| count > MAX_BRIEF_HITS),
        };
        self.client_faults.iter().filter(is_long).map(|used| used.id).collect()
    }

    pub(super) fn is_armed(&self) -> bool {
        !self.armed.is_empty()
    }

    /// Whether a trigger could pause a step's own request of this API.
    pub(super) fn may_pause(&self, api: &str) -> bool {
        self.armed.iter().any(|(_, Trigger { pause, .. })| {
            pause.api.as_ref().is_none_or(|it| it.eq_ignore_ascii_case(api))
                && pause.client_id.as_ref().is_none_or(|it| it == CLIENT_ID)
        })
    }

    /// Disarms and returns the oldest trigger that has paused a request.
    pub(super) fn take_reached(&mut self) -> Option<(FaultUse, Trigger)> {
        let at = self.armed.iter().position(|(index, _)| self.client_faults[*index].hits > 0)?;
        let (index, trigger) = self.armed.remove(at);
        Some((self.client_faults[index].clone(), trigger))
    }

    /// Disarms every trigger, and returns the ids of their faults.
    pub(super) fn disarm(&mut self) -> Vec<u64> {
        self.armed.drain(..).map(|(index, _)| self.client_faults[index].id).collect()
    }
}
