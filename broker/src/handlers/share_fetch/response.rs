//! Builds the response from the results of a request's acknowledgements and its fetch.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use protocol::messages::{
    ShareAcknowledgeResponse, ShareFetchResponse, share_acknowledge_response, share_fetch_response,
};
use protocol::{ErrorCode, LeaderEpoch, NodeId, Records, ResponseBody, SessionEpoch};
use replication::fetch_session::{ShareContext, SharePartitionId, ShareSessionState};
use replication::share_partition::{AcquiredRange, ShareError};

use crate::core::metadata_cache::MetadataCache;
use crate::core::reply::{Outcome, Responder};
use crate::core::share::fetch::{ShareFetchResult, ShareRequestCounts};
use crate::core::{Broker, CallContext};
use crate::handlers::respond;

/// The API of the request.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Api {
    Fetch,
    Acknowledge,
}

impl Api {
    /// Fails the whole request. Kafka sets no message.
    pub(super) fn reject(self, error: ErrorCode, reply: Responder) {
        let error_code = error.code();
        match self {
            Api::Fetch => respond(reply, ShareFetchResponse { error_code, ..Default::default() }),
            Api::Acknowledge => {
                respond(reply, ShareAcknowledgeResponse { error_code, ..Default::default() });
            }
        }
    }
}

/// The result of one part of a request.
pub(super) enum Part {
    Acknowledged(SharePartitionId, Result<(), ShareError>),
    Fetched(Vec<ShareFetchResult>),
}

/// A partition of the response.
#[derive(Default)]
struct Entry {
    fetch_error: Option<ShareError>,
    acknowledge_error: Option<ShareError>,
    records: Records,
    acquired: Vec<AcquiredRange>,
}

/// Builds a response of either API from its entries. They have separate types with the same fields
/// for topics, leaders and endpoints.
macro_rules! build_response {
    ($module:ident, $response:ident, $topic:ident, $contents:expr, $partition:expr) => {{
        let Contents { error, lock_timeout_ms, entries, metadata, listener } = $contents;
        let mut response = $response {
            error_code: error.code(),
            acquisition_lock_timeout_ms: lock_timeout_ms,
            ..Default::default()
        };
        let mut leaders = BTreeSet::new();
        for (id @ (topic_id, index), entry) in entries {
            let mut data: $module::PartitionData = $partition(entry);
            data.partition_index = index;
            if let Some((leader, epoch)) = current_leader(metadata, id, data.error_code) {
                data.current_leader.leader_id = leader.get();
                data.current_leader.leader_epoch = epoch.get();
                leaders.insert(leader);
            }
            match response.responses.last_mut() {
                Some(topic) if topic.topic_id == topic_id => topic.partitions.push(data),
                _ => {
                    let partitions = vec![data];
                    let topic = $module::$topic { topic_id, partitions, ..Default::default() };
                    response.responses.push(topic);
                }
            }
        }
        for leader in leaders {
            let Some((host, port)) = metadata.endpoint(leader, listener) else { continue };
            response.node_endpoints.push($module::NodeEndpoint {
                node_id: leader.get(),
                host: host.to_string(),
                port: i32::from(port),
                rack: metadata.alive(leader).and_then(|it| it.rack.as_deref()).map(str::to_owned),
                ..Default::default()
            });
        }
        ResponseBody::from(response)
    }};
}

/// What a response is built from.
struct Contents<'a> {
    error: ErrorCode,
    lock_timeout_ms: i32,
    entries: BTreeMap<SharePartitionId, Entry>,
    metadata: &'a MetadataCache,
    listener: &'a str,
}

/// Returns the function that responds once all parts of a request have completed.
pub(super) fn responder(
    core: &Arc<Broker>,
    context: &CallContext,
    api: Api,
    session: &ShareContext,
    reply: Responder,
) -> impl FnOnce(Vec<Part>) + Send + use<> {
    let (core, listener, session) = (core.clone(), context.listener.clone(), session.clone());
    move |parts| {
        let entries = entries(&session, parts, &core.share_fetches.requests);
        if session.epoch() == SessionEpoch::FINAL {
            // Only now, because a failed acknowledgement leaves its records acquired.
            core.share_fetches.close_session(&session);
        }
        let is_superseded = api == Api::Fetch
            && session.epoch() > SessionEpoch::INITIAL
            && session.state() == ShareSessionState::Superseded
            && entries.values().all(|entry| entry.acquired.is_empty());
        let error =
            if is_superseded { ErrorCode::InvalidShareSessionEpoch } else { ErrorCode::None };
        let metadata = &*core.metadata();
        let lock = core.share_settings.group(&metadata.image, session.group()).record_lock_duration;
        let lock_timeout_ms = i32::try_from(lock.as_millis()).unwrap_or(i32::MAX);
        let contents = Contents { error, lock_timeout_ms, entries, metadata, listener: &listener };
        reply(Outcome::Response(match api {
            Api::Fetch => build_response!(
                share_fetch_response,
                ShareFetchResponse,
                ShareFetchableTopicResponse,
                contents,
                fetched
            ),
            Api::Acknowledge => build_response!(
                share_acknowledge_response,
                ShareAcknowledgeResponse,
                ShareAcknowledgeTopicResponse,
                contents,
                acknowledged
            ),
        }));
    }
}

/// The partitions with an acknowledgement result, or a fetch result that the session reports (S09).
fn entries(
    session: &ShareContext,
    parts: Vec<Part>,
    counts: &ShareRequestCounts,
) -> BTreeMap<SharePartitionId, Entry> {
    let mut entries = BTreeMap::<_, Entry>::new();
    for part in parts {
        match part {
            Part::Acknowledged(id, result) => {
                counts.acknowledgements.add(result.is_err());
                entries.entry(id).or_default().acknowledge_error = result.err();
            }
            Part::Fetched(results) => {
                for ShareFetchResult { id, error, records, acquired } in results {
                    counts.fetches.add(error.is_some());
                    if session.report(id, !acquired.is_empty(), error.is_some()) {
                        let entry = entries.entry(id).or_default();
                        (entry.fetch_error, entry.records) = (error, records);
                        entry.acquired = acquired;
                    }
                }
            }
        }
    }
    entries
}

fn fetched(entry: Entry) -> share_fetch_response::PartitionData {
    let (error_code, error_message) = code_and_message(entry.fetch_error);
    let (acknowledge_error_code, acknowledge_error_message) =
        code_and_message(entry.acknowledge_error);
    let acquired = entry.acquired.iter().map(|range| share_fetch_response::AcquiredRecords {
        first_offset: range.first_offset.get(),
        last_offset: range.last_offset.get(),
        delivery_count: range.delivery_count,
        ..Default::default()
    });
    share_fetch_response::PartitionData {
        error_code,
        error_message,
        acknowledge_error_code,
        acknowledge_error_message,
        records: entry.records,
        acquired_records: acquired.collect(),
        ..Default::default()
    }
}

fn acknowledged(entry: Entry) -> share_acknowledge_response::PartitionData {
    let (error_code, error_message) = code_and_message(entry.acknowledge_error);
    share_acknowledge_response::PartitionData { error_code, error_message, ..Default::default() }
}

fn code_and_message(error: Option<ShareError>) -> (i16, Option<String>) {
    error.map_or((ErrorCode::None.code(), None), |error| (error.code.code(), error.message))
}

/// The leader to retry with, for the errors that report one (KIP-951).
fn current_leader(
    metadata: &MetadataCache,
    (topic_id, index): SharePartitionId,
    error_code: i16,
) -> Option<(NodeId, LeaderEpoch)> {
    let error = ErrorCode::from_code(error_code);
    if !matches!(error, ErrorCode::NotLeaderOrFollower | ErrorCode::FencedLeaderEpoch) {
        return None;
    }
    let partition = metadata.image.partition(topic_id, index);
    Some(partition.map_or((NodeId::NONE, LeaderEpoch::NONE), |it| (it.leader, it.leader_epoch)))
}
