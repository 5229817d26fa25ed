//! Charges handler time to the client's request quota.

use std::sync::Arc;

use protocol::RequestBody;

use super::authorization::dispatch;
use crate::core::reply::{Outcome, Responder, throttled};
use crate::core::{Broker, CallContext};

/// Transaction markers are exempt because other clients wait on them. Other inter-broker requests,
/// except follower fetches, are charged like client requests.
fn is_exempt(request: &RequestBody) -> bool {
    matches!(request, RequestBody::WriteTxnMarkers(_))
}

/// Dispatches a request and charges its handler time. Produce and Fetch also have byte quotas, so
/// they charge themselves through the context's meter.
pub(super) fn dispatch_metered(
    core: &Arc<Broker>,
    mut context: CallContext,
    request: RequestBody,
    reply: Responder,
) {
    if is_exempt(&request) {
        return dispatch(core, context, request, reply);
    }
    let meter = Arc::new(core.quotas.meter(&context, core.host.clock.now().monotonic));
    let reply = match &request {
        RequestBody::Produce(_) | RequestBody::Fetch(_) => reply,
        _ => {
            let (core, meter) = (Arc::clone(core), Arc::clone(&meter));
            let charge = move |outcome| match outcome {
                Outcome::Response(response) => {
                    let now = core.host.clock.now().monotonic;
                    reply(throttled(response, core.quotas.charge_handler(&meter, now)));
                }
                Outcome::Throttled(Some(response), throttle) => {
                    let now = core.host.clock.now().monotonic;
                    reply(throttled(
                        response,
                        throttle.max(core.quotas.charge_handler(&meter, now)),
                    ));
                }
                other => reply(other),
            };
            Box::new(charge)
        }
    };
    context.meter = Some(Arc::clone(&meter));
    dispatch(core, context, request, reply);
    meter.stop(core.host.clock.now().monotonic);
}
