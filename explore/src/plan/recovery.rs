//! Aims a second fault at the requests that a program sends only to recover from a first one, such as
//! OffsetForLeaderEpoch after a leader change. No run without faults shows them.

use std::time::Duration;

use protocol::{ApiKey, ErrorCode};
use testkit::model::ClientFault;
use testkit::model::internal::{Call, program_calls};
use testkit::model::journal::Entry;

use super::{Category, Fault, Plan};
use crate::behavior::Behavior;

/// Any run that lasts long enough has these, or ends with them.
const ROUTINE_APIS: [ApiKey; 3] = [ApiKey::Heartbeat, ApiKey::LeaveGroup, ApiKey::PushTelemetry];

/// A new kind of request, and the fault that it followed.
pub(crate) struct Recovery {
    pub(crate) service: Option<String>,
    pub(crate) api: ApiKey,
    cause: Fault,
    /// The retriable errors that Kafka can return for it.
    errors: &'static [ErrorCode],
}

fn errors(call: Call<'_>) -> &'static [ErrorCode] {
    use ErrorCode::{FencedLeaderEpoch, NotCoordinator, NotLeaderOrFollower, UnknownLeaderEpoch};
    match call.api {
        ApiKey::OffsetForLeaderEpoch => {
            &[UnknownLeaderEpoch, FencedLeaderEpoch, NotLeaderOrFollower]
        }
        ApiKey::ListOffsets => &[NotLeaderOrFollower],
        _ if call.group.is_some() || call.transactional_id.is_some() => &[NotCoordinator],
        _ => &[],
    }
}

impl Recovery {
    /// The new requests of a run. `hits` has its faults, each with the time of its hit.
    pub(crate) fn all(
        journal: &[Entry],
        hits: &[(&Fault, Duration)],
        behaviors: &[Behavior],
    ) -> Vec<Self> {
        let new = |call: Call<'_>| {
            let sender = call.entry.sender.named_service();
            let behavior =
                behaviors.iter().find(|behavior| behavior.service.as_deref() == sender)?;
            let earlier = hits.iter().filter(|(_, at)| *at <= call.started());
            let (cause, _) = earlier.max_by_key(|(_, at)| *at)?;
            (!behavior.apis.contains(&call.api)).then(|| Self {
                service: behavior.service.clone(),
                api: call.api,
                cause: cause.in_wave(0),
                errors: errors(call),
            })
        };
        let calls = program_calls(journal)
            .filter(|call| !call.is_lookup() && !ROUTINE_APIS.contains(&call.api));
        calls.filter_map(new).collect()
    }

    /// The plans that repeat the first fault, and add one for the new request.
    pub(crate) fn plans(&self) -> impl Iterator<Item = Plan> {
        let lost = ("lose the response to ", String::new(), ClientFault::drop_response());
        let failed = self
            .errors
            .iter()
            .map(|error| ("fail ", format!(" with {error}"), ClientFault::error(*error)));
        let sender = self.service.as_ref().map_or(String::new(), |name| format!(" by {name}"));
        failed.chain([lost]).map(move |(verb, manner, mut fault)| {
            fault.service.clone_from(&self.service);
            let effect = fault.api(self.api.name()).count(1).into();
            let text = (verb.to_owned(), format!("{}{sender}{manner}", self.api.name()));
            Plan::of([self.cause.clone(), Fault::new(usize::MAX, Category::Recovery, effect, text)])
        })
    }
}
