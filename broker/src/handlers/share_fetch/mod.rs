//! ShareFetch and ShareAcknowledge (KIP-932).
//!
//! Both advance the member's share session and submit its acknowledgements. A ShareFetch then acquires
//! records from the session's partitions. The response waits for the fetch and for every
//! acknowledgement, and after the final epoch the session is closed.
//!
//! | version | adds |
//! |---|---|
//! | 2 | the acquire mode (KIP-1206); lock renewal (KIP-1222) |
//!
//! Membership is not checked, as in Kafka: an acknowledgement is valid if its sender holds the lock.
//!
//! Kafka fails with `UNKNOWN_SERVER_ERROR` on an unknown acquire mode, a negative `max_bytes` and a
//! partition that an initial fetch lists twice. No other behaviour is specified, so this does the same.

mod acknowledgements;
mod response;
#[cfg(test)]
mod tests;

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use controller::ClusterImage;
use protocol::messages::{ShareAcknowledgeRequest, ShareFetchRequest};
use protocol::{ErrorCode, SessionEpoch, TopicIdPartition, TopicPartition};
use replication::fetch_session::{ShareContext, SharePartitionId};
use replication::partition::FetchIsolation;
use replication::share_partition::{AcknowledgementBatch, AcquireMode, ShareError};

use super::authorization::may_read_topic;
use crate::core::gather::gather;
use crate::core::reply::Responder;
use crate::core::share::fetch::{ShareFetchParams, ShareFetchResult};
use crate::core::{Broker, CallContext};
use acknowledgements::{Acknowledgements, is_well_formed};
use response::{Api, Part, responder};

/// The length of a UUID in its usual form.
const MAX_MEMBER_ID_LEN: usize = 36;

type OnPart = Box<dyn FnOnce(Part) + Send>;

pub(super) fn fetch(
    core: &Arc<Broker>,
    context: &CallContext,
    mut request: ShareFetchRequest,
    reply: Responder,
) {
    let acknowledgements = acknowledgements::of_fetch(&mut request);
    let session = match fetch_session(core, context, &request, !acknowledgements.is_empty()) {
        Ok(session) => session,
        Err(error @ ErrorCode::ShareSessionLimitReached) => {
            let reply = move || Api::Fetch.reject(error, reply);
            return core.share_fetches.delay(max_wait(&request), &*context.gone, reply);
        }
        Err(error) => return Api::Fetch.reject(error, reply),
    };
    let fetches = !request.is_renew_ack && session.epoch() != SessionEpoch::FINAL;
    let params = params(core, &request, session.group());
    if fetches && params.is_none() {
        return Api::Fetch.reject(ErrorCode::UnknownServerError, reply);
    }
    let checked = check_acknowledgements(core, context, acknowledgements, request.is_renew_ack);
    let respond = responder(core, context, Api::Fetch, &session, reply);
    let mut parts = gather(checked.len() + usize::from(fetches), respond);
    submit(core, &session, checked, &mut parts);
    if let (Some(done), Some(params)) = (parts.next(), params) {
        acquire(core, context, &request, session, params, done);
    }
}

/// Fetches from the partitions of the session.
fn acquire(
    core: &Broker,
    context: &CallContext,
    request: &ShareFetchRequest,
    session: ShareContext,
    params: ShareFetchParams,
    done: OnPart,
) {
    let image = &core.metadata().image;
    let is_fetching = request.max_records != 0 && request.max_bytes > 0;
    let (mut partitions, mut failed) = (Vec::new(), Vec::new());
    for listed in session.partitions(&|id| image.topic_name(id).cloned(), is_fetching) {
        let checked = match context.observation().injected_read_error(listed.id.0, listed.id.1) {
            Some(error) => Err(error),
            None => check_partition(core, context, image, listed.id, listed.topic),
        };
        let target = checked.map_err(ShareError::from).and_then(|id| {
            if request.max_bytes < 0 {
                return Err(ErrorCode::UnknownServerError.into());
            }
            let target = || core.share_fetches.target(&session, &id, listed.is_new);
            is_fetching.then(target).transpose()
        });
        match target {
            Ok(target) => partitions.extend(target),
            Err(error) => failed.push(ShareFetchResult::failed(listed.id, error)),
        }
    }
    // As in Kafka, these errors do not end the wait for the others, which would cause a busy loop.
    let on_fetched = Box::new(|mut results: Vec<ShareFetchResult>| {
        results.extend(failed);
        done(Part::Fetched(results));
    });
    core.share_fetches.fetch(session, params, partitions, &*context.gone, on_fetched);
}

pub(super) fn acknowledge(
    core: &Arc<Broker>,
    context: &CallContext,
    mut request: ShareAcknowledgeRequest,
    reply: Responder,
) {
    let acknowledgements = acknowledgements::of_acknowledge(&mut request);
    let epoch = SessionEpoch(request.share_session_epoch);
    let session = ids(&request.group_id, &request.member_id)
        .and_then(|(group, member)| core.share_fetches.sessions().resume(group, member, epoch));
    let session = match session {
        Ok(session) => session,
        Err(error) => return Api::Acknowledge.reject(error, reply),
    };
    let checked = check_acknowledgements(core, context, acknowledgements, request.is_renew_ack);
    let respond = responder(core, context, Api::Acknowledge, &session, reply);
    let mut parts = gather(checked.len(), respond);
    submit(core, &session, checked, &mut parts);
}

/// Validates the group id and the member id.
fn ids<'a>(
    group: &'a Option<String>,
    member: &'a Option<String>,
) -> Result<(&'a str, &'a str), ErrorCode> {
    let is_valid = |id: &&str| (1..=MAX_MEMBER_ID_LEN).contains(&id.encode_utf16().count());
    group.as_deref().zip(member.as_deref().filter(is_valid)).ok_or(ErrorCode::InvalidRequest)
}

/// Validates a ShareFetch and applies it to its session. An invalid request uses up no epoch.
fn fetch_session(
    core: &Broker,
    context: &CallContext,
    request: &ShareFetchRequest,
    has_acknowledgements: bool,
) -> Result<ShareContext, ErrorCode> {
    let (group, member) = ids(&request.group_id, &request.member_id)?;
    let epoch = SessionEpoch(request.share_session_epoch);
    let limits = [request.max_bytes, request.min_bytes, request.max_records, request.max_wait_ms];
    if (request.is_renew_ack && limits != [0; 4])
        || (has_acknowledgements && epoch == SessionEpoch::INITIAL)
    {
        return Err(ErrorCode::InvalidRequest);
    }
    let listed = request.topics.iter().flat_map(|topic| {
        topic.partitions.iter().map(|partition| (topic.topic_id, partition.partition_index))
    });
    let sessions = core.share_fetches.sessions();
    if epoch != SessionEpoch::INITIAL {
        let session = sessions.resume(group, member, epoch)?;
        let forgotten = request.forgotten_topics_data.iter();
        let forgotten =
            forgotten.flat_map(|topic| topic.partitions.iter().map(|at| (topic.topic_id, *at)));
        session.update(listed, forgotten);
        return Ok(session);
    }
    let mut seen = BTreeSet::new();
    if !listed.clone().all(|id| seen.insert(id)) {
        return Err(ErrorCode::UnknownServerError);
    }
    let connection = context.gone.connection();
    let session = sessions.open(group, member, connection, core.share_settings.max_sessions)?;
    session.update(listed, []);
    // The request may have been delayed past the end of its connection, which is reported only once.
    if context.gone.is_gone() {
        core.share_fetches.close_session(&session);
    }
    Ok(session)
}

fn max_wait(request: &ShareFetchRequest) -> Duration {
    Duration::from_millis(u64::try_from(request.max_wait_ms).unwrap_or(0))
}

/// Extracts the fetch parameters. Returns `None` for an unknown acquire mode.
fn params(core: &Broker, request: &ShareFetchRequest, group: &str) -> Option<ShareFetchParams> {
    let mode = match request.share_acquire_mode {
        0 => AcquireMode::BatchOptimized,
        1 => AcquireMode::RecordLimit,
        _ => return None,
    };
    let settings = core.share_settings.group(&core.metadata().image, group);
    let max_bytes = request.max_bytes.min(core.replicas.fetch_max_bytes()).max(0);
    Some(ShareFetchParams {
        max_wait: max_wait(request),
        min_bytes: request.min_bytes.clamp(0, max_bytes) as u64,
        max_bytes: max_bytes as usize,
        max_records: request.max_records,
        batch_size: request.batch_size,
        mode,
        isolation: if settings.read_committed {
            FetchIsolation::TransactionCommitted
        } else {
            FetchIsolation::HighWatermark
        },
        max_record_locks: settings.max_record_locks,
    })
}

/// Checks that a partition exists and that the client may read it. `topic` is the name that its id
/// resolved to.
fn check_partition(
    core: &Broker,
    context: &CallContext,
    image: &ClusterImage,
    (topic_id, index): SharePartitionId,
    topic: Option<Arc<str>>,
) -> Result<TopicIdPartition, ErrorCode> {
    let topic = topic.ok_or(ErrorCode::UnknownTopicId)?;
    if !may_read_topic(core, context, &topic) {
        return Err(ErrorCode::TopicAuthorizationFailed);
    }
    image.partition(topic_id, index).ok_or(ErrorCode::UnknownTopicOrPartition)?;
    Ok(TopicIdPartition { topic_id, topic_partition: TopicPartition::new(topic, index) })
}

/// A partition's acknowledgements, or the error that rejects them.
type Checked = (SharePartitionId, Result<(TopicIdPartition, Vec<AcknowledgementBatch>), ErrorCode>);

/// As in Kafka, a partition without batches gets a result only if another has valid ones.
fn check_acknowledgements(
    core: &Broker,
    context: &CallContext,
    acknowledgements: Acknowledgements,
    is_renewal: bool,
) -> Vec<Checked> {
    let image = &core.metadata().image;
    let checked = acknowledgements.into_iter().map(|(id, batches)| {
        let topic = image.topic_name(id.0).cloned();
        if topic.is_some() && !is_well_formed(&batches, is_renewal) {
            return (id, Err(ErrorCode::InvalidRequest));
        }
        (id, check_partition(core, context, image, id, topic).map(|found| (found, batches)))
    });
    let mut checked: Vec<Checked> = checked.collect();
    if checked.iter().flat_map(|(_, one)| one).all(|(_, batches)| batches.is_empty()) {
        checked.retain(|(_, one)| one.is_err());
    }
    checked
}

/// Submits the valid acknowledgements to their share partitions. Each partition takes one of `parts`.
fn submit(
    core: &Broker,
    session: &ShareContext,
    acknowledgements: Vec<Checked>,
    parts: &mut impl Iterator<Item = OnPart>,
) {
    for ((id, checked), done) in acknowledgements.into_iter().zip(parts) {
        let done: Box<dyn FnOnce(_) + Send> =
            Box::new(move |result| done(Part::Acknowledged(id, result)));
        match checked {
            Err(error) => done(Err(error.into())),
            Ok((_, batches)) if batches.is_empty() => done(Ok(())),
            Ok((id, batches)) => {
                core.shares.acknowledge(session.group(), session.member(), &id, &batches, done);
            }
        }
    }
}
