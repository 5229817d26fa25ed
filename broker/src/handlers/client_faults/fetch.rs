//! Errors in Fetch responses.
//!
//! An incremental fetch names only the partitions that changed, so it is matched against its
//! session. Failed partitions stay in the session, which must record their errors in order to
//! resend their offsets later (S04). They are not read, and so take none of the size limit.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use protocol::messages::{FetchRequest, FetchResponse};
use protocol::{ErrorCode, SessionEpoch, SessionId, Uuid};
use replication::fetch_session::{FetchContext, SessionRequest, TopicKey};

use super::selection::{Entry, Selection};
use crate::core::client_faults::Filter;
use crate::core::replica_manager::{FetchResult, error_result};
use crate::core::{Broker, CallContext, Responder};
use crate::handlers::{fetch, respond};

/// The first version with sessions, and with a top-level error.
const FIRST_SESSION_VERSION: i16 = 7;

/// Visits the partitions that `request` would read. Only a session error is returned here, because
/// [`handle`] adds the errors of partitions.
pub(super) fn fail(request: &FetchRequest, s: &mut Selection<'_>) -> FetchResponse {
    let is_session_error = matches!(
        s.error,
        ErrorCode::FetchSessionIdNotFound
            | ErrorCode::InvalidFetchSessionEpoch
            | ErrorCode::FetchSessionTopicIdError
    );
    // The session must advance even if every partition fails.
    s.kept += 1;
    if is_session_error && s.version < FIRST_SESSION_VERSION {
        return FetchResponse::default();
    }
    let session = SessionRequest::from_fetch(request, s.version, false);
    for key in s.core.replicas.sessions().peek(&session).into_iter().flatten() {
        let name = match key.topic {
            TopicKey::Id(id) => s.topic_name("", Some(id)),
            TopicKey::Name(name) => name,
        };
        s.take(Entry::partition(&name, key.partition));
    }
    s.is_whole = is_session_error;
    let error_code = if is_session_error { s.error.code() } else { 0 };
    FetchResponse { error_code, ..FetchResponse::default() }
}

/// Serves a fetch in which each partition gets the first of `errors` that matches it. As with any
/// partition error, it responds without waiting for data (F02).
pub(super) fn handle(
    core: &Arc<Broker>,
    context: &CallContext,
    request: FetchRequest,
    errors: &[(Filter, ErrorCode)],
    reply: Responder,
) {
    let version = context.api_version;
    let Some(mut params) = fetch::params(&request, context) else {
        return fetch::handle(core, context, request, reply);
    };
    params.max_wait = Duration::ZERO;
    let (sessions, now) = (core.replicas.sessions(), core.host.clock.now().monotonic);
    let mut session =
        sessions.new_context(SessionRequest::from_fetch(&request, version, false), now);
    let (mut failed, mut healthy, mut slots) = (Vec::new(), Vec::new(), BTreeMap::new());
    let metadata = core.metadata();
    session.for_each(&|id: Uuid| metadata.image.topic_name(id).cloned(), |slot, partition| {
        let name = partition.topic.as_deref().unwrap_or_default();
        let entry = Entry::partition(name, partition.key.partition);
        let Some((_, error)) = errors.iter().find(|(filter, _)| entry.matches(filter)) else {
            slots.insert(partition.key.clone(), slot);
            return healthy.push((partition.key.clone(), partition.fetch));
        };
        failed.push(error_result(slot, partition, *error));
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
    let on_done = move |_: FetchContext, mut results: Vec<FetchResult>, count_sent: &dyn Fn()| {
        count_sent();
        for result in &mut results {
            result.slot = slots.get(&result.key).copied().unwrap_or(result.slot);
        }
        results.extend(failed);
        let hints_for = (version >= fetch::FIRST_LEADER_HINT_VERSION).then_some(&*listener);
        respond(reply, fetch::build_response(&broker, session, results, version, hints_for));
    };
    let delayed = core.replicas.fetch(params, sessions.new_context(read, now), Box::new(on_done));
    context.cancel_with_client(delayed);
}
