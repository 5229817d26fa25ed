//! The entries of a Fetch request. An incremental fetch names only the partitions that changed, so
//! they are taken from its session.

use protocol::ErrorCode;
use protocol::messages::{FetchRequest, FetchResponse};
use replication::fetch_session::{SessionRequest, TopicKey};

use super::{Entry, Selection};

/// The first version with sessions, and with a top-level error.
const FIRST_SESSION_VERSION: i16 = 7;

/// Whether `error` fails a whole fetch, and makes its client start a new session.
pub(in crate::handlers) fn is_session_error(error: ErrorCode) -> bool {
    matches!(
        error,
        ErrorCode::FetchSessionIdNotFound
            | ErrorCode::InvalidFetchSessionEpoch
            | ErrorCode::FetchSessionTopicIdError
    )
}

/// Visits the partitions that `request` would read. Only a session error is returned here, because
/// the session must record the errors of partitions.
pub(super) fn fail(request: &FetchRequest, s: &mut Selection<'_>) -> FetchResponse {
    let is_session_error = is_session_error(s.error);
    // The session must advance even if every partition fails.
    s.kept += 1;
    if is_session_error && s.version < FIRST_SESSION_VERSION {
        return FetchResponse::default();
    }
    let session = SessionRequest::from_fetch(request, s.version, false);
    for key in s.core.fetch_partitions(s.context, &session) {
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
