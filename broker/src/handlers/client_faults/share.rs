//! Ends a share session that a fault reports as lost. Its client forgets the records that it holds,
//! which would otherwise stay locked.

use std::sync::Arc;

use protocol::{ErrorCode, RequestBody, ResponseBody};

use crate::core::Broker;
use crate::core::reply::Responder;
use crate::handlers::entries::share_session;
use crate::handlers::journal::response_of;

/// Returns a responder that closes the request's session if the response denies that it exists.
pub(super) fn closing_lost_session(
    core: &Arc<Broker>,
    request: &RequestBody,
    reply: Responder,
) -> Responder {
    let Some(session) = share_session(core, request) else { return reply };
    let fetches = core.share_fetches.clone();
    Box::new(move |outcome| {
        let error_code = match response_of(&outcome) {
            Some(ResponseBody::ShareFetch(response)) => response.error_code,
            Some(ResponseBody::ShareAcknowledge(response)) => response.error_code,
            _ => 0,
        };
        if error_code == ErrorCode::ShareSessionNotFound.code() {
            fetches.close_session(&session);
        }
        reply(outcome);
    })
}
