//! Aims a second fault at the requests that a program sends only to recover from a first one, such as
//! OffsetForLeaderEpoch after a leader change. No run without faults shows them.

use std::collections::BTreeSet;
use std::time::Duration;

use protocol::{ApiKey, ErrorCode};
use testkit::model::ClientFault;
use testkit::model::internal::{Call, program_calls};
use testkit::model::journal::Entry;

use super::errors::errors_of;
use super::step::{Effect, Step, pause};
use super::{Category, Fault, Plan, Topology};

/// Any run that lasts long enough has these, or ends with them.
const ROUTINE_APIS: [ApiKey; 3] = [ApiKey::Heartbeat, ApiKey::LeaveGroup, ApiKey::PushTelemetry];

/// The faults for the new requests of a run. `hits` has its faults, each with the time of its hit.
pub(crate) fn recovery_faults(
    journal: &[Entry],
    hits: &[(&Fault, Duration)],
    services: &[Topology<'_>],
) -> Vec<Fault> {
    let (mut faults, mut seen) = (Vec::new(), BTreeSet::new());
    let is_routine = |call: &Call<'_>| call.is_lookup() || ROUTINE_APIS.contains(&call.api);
    for call in program_calls(journal).filter(|call| !is_routine(call)) {
        let service = call.entry.sender.named_service();
        let earlier = hits.iter().filter(|(_, at)| *at <= call.started());
        if let Some(topology) = services.iter().find(|it| it.behavior.service.as_deref() == service)
            && let Some((cause, _)) = earlier.max_by_key(|(_, at)| *at)
            && cause.category != Category::IrregularInput
            && !topology.behavior.apis.contains_key(&call.api)
            && seen.insert((service, call.api))
        {
            faults.extend(faults_for(call, topology, cause));
        }
    }
    faults
}

fn faults_for(call: Call<'_>, topology: &Topology<'_>, cause: &Fault) -> Vec<Fault> {
    let (behavior, api, mut faults) = (topology.behavior, call.api.name(), Vec::new());
    let sender = behavior.service.as_ref().map_or(String::new(), |name| format!(" by {name}"));
    let mut add = |text: &str, mut effect: Effect| {
        (effect.fault.api, effect.fault.service) = (Some(api.into()), behavior.service.clone());
        let fault = Fault::new(Category::Recovery, effect, text, &format!("{api}{sender}"));
        let kind = Some(format!("{}: {fault}", fault.category));
        faults.push(Fault { kind, causes: Plan::of([cause.in_wave(0)]).faults, ..fault });
    };
    let mut errors = Vec::new();
    if matches!(call.api, ApiKey::OffsetForLeaderEpoch | ApiKey::ListOffsets) {
        let moves = behavior.inputs.iter().flat_map(|topic| topology.leader_moves(topic, None));
        let effect = pause(moves.map(Step::Cluster));
        // The first fault may have taken a broker away.
        if !effect.steps.is_empty() && topology.brokers().len() > 2 {
            add("move the input's leaders just before @", effect);
        }
        errors.extend([ErrorCode::UnknownLeaderEpoch, ErrorCode::NotLeaderOrFollower]);
    } else if call.group.is_some() || call.transactional_id.is_some() {
        errors.push(ErrorCode::NotCoordinator);
    }
    let possible = || errors_of(call.api, Some(call.version)).filter(|row| row.fits(behavior));
    errors.retain(|error| possible().any(|row| row.error == *error));
    for error in errors {
        add(&format!("fail @ with {error}"), ClientFault::error(error).count(1).into());
    }
    add("lose the response to @", ClientFault::drop_response().count(1).into());
    faults
}
