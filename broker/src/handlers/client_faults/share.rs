//! Ends a share session that a fault reports as lost. Its client forgets the records that it holds,
//! which would otherwise stay locked.

use std::sync::Arc;

use protocol::{ErrorCode, RequestBody, ResponseBody};

use crate::core::CallContext;
use crate::core::reply::Responder;
use crate::handlers::client_service::{ClientService, ShareIds};
use crate::handlers::journal::response_of;

/// Returns a responder that closes the request's session if the response denies that it exists.
pub(super) fn closing_lost_session(
    core: &Arc<dyn ClientService>,
    context: &CallContext,
    request: &RequestBody,
    reply: Responder,
) -> Responder {
    let ids = match request {
        RequestBody::ShareFetch(request) => ShareIds::new(&request.group_id, &request.member_id),
        RequestBody::ShareAcknowledge(request) => {
            ShareIds::new(&request.group_id, &request.member_id)
        }
        _ => None,
    };
    let Some(close) = ids.and_then(|ids| core.clone().share_session_closer(context, ids)) else {
        return reply;
    };
    Box::new(move |outcome| {
        let error_code = match response_of(&outcome) {
            Some(ResponseBody::ShareFetch(response)) => response.error_code,
            Some(ResponseBody::ShareAcknowledge(response)) => response.error_code,
            _ => 0,
        };
        if error_code == ErrorCode::ShareSessionNotFound.code() {
            close();
        }
        reply(outcome);
    })
}
