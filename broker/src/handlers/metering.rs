//! Charges handler time to the client's request quota, and ShareFetch responses to its byte quota.

use std::sync::Arc;

use protocol::{Message, RequestBody, ResponseBody};

use super::feature_gate::dispatch;
use super::fetch::SIZE_PREFIX_BYTES;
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
    mut request: RequestBody,
    reply: Responder,
) {
    if is_exempt(&request) {
        return dispatch(core, context, request, reply);
    }
    let meter = Arc::new(core.quotas.meter(&context, core.host.clock.now().monotonic));
    if let RequestBody::ShareFetch(request) = &mut request {
        // A limit of 0 would turn an invalid renewal into a valid one.
        request.max_bytes = request.max_bytes.min(core.quotas.max_fetch_bytes(&meter).max(1));
    }
    let version = context.api_version;
    let reply = match &request {
        RequestBody::Produce(_) | RequestBody::Fetch(_) => reply,
        _ => {
            let (core, meter) = (Arc::clone(core), Arc::clone(&meter));
            let charge = move |outcome| match outcome {
                Outcome::Response(ResponseBody::ShareFetch(response)) => {
                    let bytes = SIZE_PREFIX_BYTES + response.encoded_size(version).unwrap_or(0);
                    let now = core.host.clock.now().monotonic;
                    let throttle = core.quotas.on_share_fetched(&meter, bytes, now);
                    reply(throttled(response.into(), throttle));
                }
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
