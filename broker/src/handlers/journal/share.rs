//! Summarizes ShareFetch and ShareAcknowledge. A partition of a ShareFetch has two outcomes: that of
//! its acknowledgements, and that of its read.

use protocol::messages::share_fetch_response::AcquiredRecords;
use protocol::{ErrorCode, RequestBody, ResponseBody, Uuid};

use super::requests::note_member;
use super::topic_name;
use crate::core::journal::{
    AcknowledgeType, Acknowledgement, Acquired, Applied, MAX_ITEMS, Partition, Summary,
};
use crate::core::metadata_cache::MetadataCache;
use crate::handlers::client_service::ClientService;

pub(super) fn note_request(summary: &mut Summary, core: &dyn ClientService, body: &RequestBody) {
    let metadata = core.metadata();
    macro_rules! note {
        ($request:ident) => {{
            let ids = [&$request.group_id, &$request.member_id];
            let [group, member] = ids.map(|id| id.as_deref().unwrap_or_default());
            note_member(&mut summary.request, group, member, None);
            summary.request.session_epoch = Some($request.share_session_epoch);
            for topic in &$request.topics {
                let name = topic_name(&metadata, "", topic.topic_id);
                for it in &topic.partitions {
                    let ranges = it.acknowledgement_batches.iter().flat_map(|batch| {
                        ranges(batch.first_offset, batch.last_offset, &batch.acknowledge_types)
                    });
                    list(summary, (&name, it.partition_index), ranges, |it| {
                        &mut it.acknowledgements
                    });
                }
            }
        }};
    }
    match body {
        RequestBody::ShareFetch(request) => {
            note!(request);
            let group = request.group_id.as_deref().unwrap_or_default();
            summary.request.share_config = core.share_config(group);
        }
        RequestBody::ShareAcknowledge(request) => note!(request),
        _ => {}
    }
}

/// Splits a batch, which has one type or one for each offset, into runs of the same type.
fn ranges(first: i64, last: i64, types: &[i8]) -> impl Iterator<Item = Acknowledgement> {
    let types = if types.is_empty() { &[-1] } else { types };
    types.chunk_by(PartialEq::eq).scan(first, move |next, run| {
        let first_offset = std::mem::replace(next, next.saturating_add(run.len() as i64));
        let last_offset = if types.len() == 1 { last } else { *next - 1 };
        Some(Acknowledgement {
            first_offset,
            last_offset,
            kind: AcknowledgeType::from_code(run[0]),
        })
    })
}

/// Adds ranges to a `field` of a partition, within the bound for a request.
fn list<T>(
    summary: &mut Summary,
    (topic, index): (&str, i32),
    mut ranges: impl Iterator<Item = T>,
    field: fn(&mut Partition) -> &mut Vec<T>,
) {
    let room = MAX_ITEMS - summary.ranges;
    if let Some((partition, _)) = summary.partition(topic, index) {
        let kept: Vec<T> = ranges.by_ref().take(room).collect();
        let count = kept.len();
        field(partition).extend(kept);
        summary.ranges += count;
    }
    summary.request.omitted_ranges += ranges.count();
}

/// The topic id, the index, the outcome of the acknowledgements and the acquired records of each
/// partition of a response.
fn partitions(response: &ResponseBody) -> Vec<(Uuid, i32, ErrorCode, &[AcquiredRecords])> {
    let mut all = Vec::new();
    match response {
        ResponseBody::ShareFetch(response) => response.responses.iter().for_each(|topic| {
            all.extend(topic.partitions.iter().map(|it| {
                let error = ErrorCode::from_code(it.acknowledge_error_code);
                (topic.topic_id, it.partition_index, error, &it.acquired_records[..])
            }));
        }),
        ResponseBody::ShareAcknowledge(response) => response.responses.iter().for_each(|topic| {
            all.extend(topic.partitions.iter().map(|it| {
                (topic.topic_id, it.partition_index, ErrorCode::from_code(it.error_code), &[][..])
            }));
        }),
        _ => {}
    }
    all
}

/// The errors of acknowledgements, and `None` for partitions without any.
pub(super) fn acknowledge_errors(response: &ResponseBody) -> impl Iterator<Item = ErrorCode> {
    partitions(response).into_iter().map(|(_, _, error, _)| error)
}

/// Notes what the handler has acquired and acknowledged.
pub(super) fn note_own(summary: &mut Summary, response: &ResponseBody, metadata: &MetadataCache) {
    let mut may_be_stored = false;
    for (id, index, error, acquired) in partitions(response) {
        let name = topic_name(metadata, "", id);
        let ranges = acquired.iter().map(|it| Acquired {
            first_offset: it.first_offset,
            last_offset: it.last_offset,
            delivery_count: it.delivery_count,
        });
        list(summary, (&name, index), ranges, |it| &mut it.acquired);
        let is_withheld = summary.withheld.acknowledgements.contains(&(id, index));
        let Some((partition, _)) = summary.partition(&name, index) else { continue };
        partition.offset = acquired.first().map(|it| it.first_offset);
        partition.end_offset = acquired.last().map(|it| it.last_offset.saturating_add(1));
        if !partition.acknowledgements.is_empty() && !is_withheld {
            partition.applied = error.is_none();
            may_be_stored |= may_follow_write(error);
        }
    }
    let request = &mut summary.request;
    if may_be_stored {
        request.applied = Applied::Unknown;
    } else if request.partitions.iter().any(|it| it.applied || it.end_offset.is_some()) {
        request.applied = Applied::Yes;
    } else if request.partitions.iter().any(|it| !it.acknowledgements.is_empty()) {
        request.applied = Applied::No;
    }
}

/// Whether a leader also returns `error` when the share coordinator may have stored its write.
fn may_follow_write(error: ErrorCode) -> bool {
    use ErrorCode::*;
    matches!(
        error,
        RequestTimedOut
            | NotLeaderOrFollower
            | NotCoordinator
            | CoordinatorNotAvailable
            | UnknownServerError
    )
}

/// Notes the errors that the client got for its acknowledgements.
pub(super) fn note_sent(summary: &mut Summary, response: &ResponseBody, metadata: &MetadataCache) {
    let returned = partitions(response);
    if returned.is_empty() {
        for it in summary.request.partitions.iter_mut().filter(|it| !it.acknowledgements.is_empty())
        {
            it.acknowledge_error.clone_from(&it.error);
        }
    }
    for (id, index, error, _) in returned.into_iter().filter(|(_, _, error, _)| !error.is_none()) {
        if let Some((partition, _)) = summary.partition(&topic_name(metadata, "", id), index) {
            partition.acknowledge_error = Some(error.to_string());
        }
    }
}
