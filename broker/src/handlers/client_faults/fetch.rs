//! Errors in Fetch responses.
//!
//! Failed partitions stay in the session, which must record their errors in order to resend their
//! offsets later (S04). They are not read, and so take none of the size limit.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use protocol::messages::FetchRequest;
use protocol::{SessionEpoch, SessionId, Uuid};
use replication::fetch_session::{FetchContext, SessionRequest};

use crate::core::replica_manager::{FetchResult, error_result};
use crate::core::reply::Responder;
use crate::core::{Broker, CallContext};
use crate::handlers::client_service::FetchErrors;
use crate::handlers::{fetch, respond};

/// Serves a fetch in which the partitions that have `errors` fail. As with any
/// partition error, it responds without waiting for data (F02).
pub(in crate::handlers) fn handle(
    core: &Arc<Broker>,
    context: &CallContext,
    request: FetchRequest,
    errors: &FetchErrors,
    reply: Responder,
) {
    let version = context.api_version;
    let Some(mut params) = fetch::params(&request, context) else {
        return fetch::handle(core, context, request, reply);
    };
    params.max_wait = Duration::ZERO;
    let (sessions, now) = (core.replicas.sessions(), core.host.clock.now().monotonic);
    let (mut session, access) = fetch::open_session(core, context, &request, false);
    let (mut failed, mut healthy, mut slots) = (Vec::new(), Vec::new(), BTreeMap::new());
    let metadata = core.metadata();
    session.for_each(&|id: Uuid| metadata.image.topic_name(id).cloned(), |slot, partition| {
        let name = partition.topic.as_deref().unwrap_or_default();
        let Some(error) = errors(name, partition.key.partition) else {
            slots.insert(partition.key.clone(), slot);
            return healthy.push((partition.key.clone(), partition.fetch));
        };
        failed.push(error_result(slot, partition, error));
    });
    let read = SessionRequest {
        session_id: SessionId::NONE,
        session_epoch: SessionEpoch::FINAL,
        version,
        is_follower: false,
        partitions: healthy,
        forgotten: Vec::new(),
    };
    let (broker, listener) = (core.clone(), context.listener.clone());
    let on_done = move |_: FetchContext,
                        mut results: Vec<FetchResult>,
                        follower_reports,
                        count_sent: &dyn Fn()| {
        count_sent();
        for result in &mut results {
            result.slot = slots.get(&result.key).copied().unwrap_or(result.slot);
        }
        results.extend(failed);
        let hints_for = (version >= fetch::FIRST_LEADER_HINT_VERSION).then_some(&*listener);
        respond(
            reply,
            fetch::build_response(&broker, session, results, &follower_reports, version, hints_for),
        );
    };
    let (read, trace) = (sessions.new_context(read, now), fetch::trace(core, &request, context));
    let delayed = core.replicas.fetch_as(access, params, read, trace, Box::new(on_done));
    context.cancel_with_client(delayed);
}
