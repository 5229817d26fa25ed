//! Aims a second fault at the requests that a program sends only to recover from a first one, such as
//! OffsetForLeaderEpoch after a leader change. No run without faults shows them.

use std::time::Duration;

use protocol::{ApiKey, ErrorCode};
use testkit::model::ClientFault;
use testkit::model::internal::{Call, program_calls};
use testkit::model::journal::Entry;

use super::step::{Effect, Step, pause};
use super::{Category, Fault, Plan, Topology};

/// Any run that lasts long enough has these, or ends with them.
const ROUTINE_APIS: [ApiKey; 3] = [ApiKey::Heartbeat, ApiKey::LeaveGroup, ApiKey::PushTelemetry];

/// A new kind of request, and the fault that it followed.
pub(crate) struct Recovery {
    pub(crate) service: Option<String>,
    pub(crate) api: ApiKey,
    cause: Fault,
    /// What can happen to it, each with a description in which `@` stands for the request.
    effects: Vec<(String, Effect)>,
}

fn effects(call: Call<'_>, topology: &Topology<'_>) -> Vec<(String, Effect)> {
    let is_for_leader = matches!(call.api, ApiKey::OffsetForLeaderEpoch | ApiKey::ListOffsets);
    let moves =
        topology.behavior.inputs.iter().flat_map(|topic| topology.leader_moves(topic, None));
    let moves = Vec::from_iter(
        moves.filter(|_| is_for_leader && topology.brokers().len() > 1).map(Step::Cluster),
    );
    let errors: &[ErrorCode] = match call.api {
        _ if is_for_leader => &[ErrorCode::UnknownLeaderEpoch, ErrorCode::NotLeaderOrFollower],
        _ if call.group.is_some() || call.transactional_id.is_some() => {
            &[ErrorCode::NotCoordinator]
        }
        _ => &[],
    };
    let mut effects = Vec::new();
    effects.extend(
        (!moves.is_empty())
            .then(|| ("move the input's leaders just before @".into(), pause(moves))),
    );
    effects.extend(
        errors.iter().map(|error| {
            (format!("fail @ with {error}"), ClientFault::error(*error).count(1).into())
        }),
    );
    effects.push(("lose the response to @".into(), ClientFault::drop_response().count(1).into()));
    effects
}

impl Recovery {
    /// The new requests of a run. `hits` has its faults, each with the time of its hit.
    pub(crate) fn all(
        journal: &[Entry],
        hits: &[(&Fault, Duration)],
        services: &[Topology<'_>],
    ) -> Vec<Self> {
        let new = |call: Call<'_>| {
            let service = call.entry.sender.named_service().map(String::from);
            let topology = services.iter().find(|topology| topology.behavior.service == service)?;
            let earlier = hits.iter().filter(|(_, at)| *at <= call.started());
            let (cause, _) = earlier.max_by_key(|(_, at)| *at)?;
            (!topology.behavior.apis.contains(&call.api)).then(|| Self {
                service,
                api: call.api,
                cause: cause.in_wave(0),
                effects: effects(call, topology),
            })
        };
        let calls = program_calls(journal)
            .filter(|call| !call.is_lookup() && !ROUTINE_APIS.contains(&call.api));
        calls.filter_map(new).collect()
    }

    /// The plans that repeat the first fault, and add one for the new request.
    pub(crate) fn plans(&self) -> impl Iterator<Item = Plan> {
        let sender = self.service.as_ref().map_or(String::new(), |name| format!(" by {name}"));
        self.effects.iter().cloned().map(move |(text, mut effect)| {
            (effect.fault.api, effect.fault.service) =
                (Some(self.api.name().into()), self.service.clone());
            let (before, after) = text.split_once('@').unwrap_or_default();
            let text = (before.to_owned(), format!("{}{sender}{after}", self.api.name()));
            Plan::of([self.cause.clone(), Fault::new(usize::MAX, Category::Recovery, effect, text)])
        })
    }
}
