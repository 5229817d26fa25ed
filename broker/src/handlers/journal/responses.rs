//! Adds a response to the summary of its request: first the handler's, then the one that is sent.
//! Fetched records are not read, so they can still be sent from their files.

use bytes::Bytes;
use protocol::budget::DEFAULT_BUDGET_BYTES;
use protocol::messages::ConsumerProtocolAssignment;
use protocol::{Decoder, ErrorCode, Message, ResponseBody, Uuid};

use super::{share, topic_name};
use crate::core::journal::{
    Applied, Assigned, Codes, Delivery, MAX_ITEMS, Partition, Request, Summary, clipped,
};
use crate::core::metadata_cache::MetadataCache;

/// One partition of a response.
#[derive(Clone, Copy, Default)]
struct Returned {
    index: i32,
    error_code: i16,
    offset: Option<i64>,
    /// The high watermark and the last stable offset.
    ends: Option<(i64, i64)>,
}

impl Returned {
    fn new(index: i32, error_code: i16) -> Self {
        Self { index, error_code, ..Self::default() }
    }

    fn at(self, offset: i64) -> Self {
        Self { offset: (offset >= 0).then_some(offset), ..self }
    }
}

/// Derives from the handler's own response whether the request took effect.
pub(super) fn note_own(
    summary: &mut Summary,
    response: Option<&ResponseBody>,
    metadata: &MetadataCache,
) {
    let errors = response.map(errors).unwrap_or_default();
    let is_commit =
        matches!(response, Some(ResponseBody::OffsetCommit(_) | ResponseBody::TxnOffsetCommit(_)));
    // A coordinator also returns these once it has appended the record, which the next one may load.
    let may_be_stored = (is_commit || matches!(response, Some(ResponseBody::EndTxn(_))))
        && errors
            .iter()
            .any(|it| matches!(it, ErrorCode::NotCoordinator | ErrorCode::CoordinatorNotAvailable));
    let mut has_success = errors.is_empty();
    if let Some(response) = response {
        visit_partitions(summary, response, metadata, &mut |partition, codes, returned| {
            codes.own = Some(ErrorCode::from_code(returned.error_code));
            has_success |= returned.error_code == 0;
            partition.applied |= is_commit && returned.error_code == 0;
        });
    }
    let request = &mut summary.request;
    request.applied = match request.acks {
        // The trace events of a produce are exact, even if it has no response.
        Some(_) if request.partitions.iter().any(|it| it.applied) => request.applied,
        Some(_) => Applied::No,
        None if has_success => Applied::Yes,
        None if may_be_stored || errors.contains(&ErrorCode::RequestTimedOut) => Applied::Unknown,
        None => Applied::No,
    };
    if let Some(response) = response.filter(|_| summary.request.session_epoch.is_some()) {
        share::note_own(summary, response, metadata);
    }
}

/// Notes the response that is sent. A client that is gone learns nothing from it.
pub(super) fn note_sent(summary: &mut Summary, response: &ResponseBody, metadata: &MetadataCache) {
    let is_delivered = summary.request.delivery == Delivery::Delivered;
    visit_partitions(summary, response, metadata, &mut |partition, codes, returned| {
        codes.sent = Some(ErrorCode::from_code(returned.error_code));
        if is_delivered && returned.error_code == 0 {
            partition.offset = returned.offset.or(partition.offset);
            (partition.high_watermark, partition.last_stable_offset) = returned.ends.unzip();
        }
    });
    let errors = errors(response);
    let is_fetch = summary.request.is_fetch();
    let has_no_partitions = summary.codes.iter().all(|codes| codes.sent.is_none());
    for (partition, codes) in summary.request.partitions.iter_mut().zip(&mut summary.codes) {
        if has_no_partitions {
            codes.sent = errors.first().copied();
        }
        let error = codes.sent.filter(|error| is_delivered && !error.is_none());
        partition.error = error.map(|error| error.to_string());
        // An error or a quota has replaced the records that were read.
        if is_fetch && codes.sent != Some(ErrorCode::None) {
            partition.end_offset = None;
        }
    }
    if is_delivered {
        summary.request.errors = errors.iter().map(ErrorCode::to_string).collect();
        note_fields(&mut summary.request, response, metadata);
        share::note_sent(summary, response, metadata);
    }
}

/// The distinct errors of a response.
pub(super) fn errors(response: &ResponseBody) -> Vec<ErrorCode> {
    let mut errors = Vec::new();
    let mut note = |error: ErrorCode| {
        if !error.is_none() && !errors.contains(&error) {
            errors.push(error);
        }
    };
    response.visit_errors(&mut |code| note(ErrorCode::from_code(code)));
    share::acknowledge_errors(response).for_each(note);
    errors
}

fn visit_partitions(
    summary: &mut Summary,
    response: &ResponseBody,
    metadata: &MetadataCache,
    visit: &mut dyn FnMut(&mut Partition, &mut Codes, Returned),
) {
    let mut topic = |name: &str, id: Uuid, all: &mut dyn Iterator<Item = Returned>| {
        let name = topic_name(metadata, name, id);
        for returned in all {
            if let Some((partition, codes)) = summary.partition(&name, returned.index) {
                visit(partition, codes, returned);
            }
        }
    };
    match response {
        ResponseBody::Produce(response) => response.responses.iter().for_each(|it| {
            let all = it.partition_responses.iter();
            topic(&it.name, it.topic_id, &mut all.map(|it| Returned::new(it.index, it.error_code)));
        }),
        ResponseBody::Fetch(response) => response.responses.iter().for_each(|it| {
            let mut all = it.partitions.iter().map(|it| Returned {
                ends: Some((it.high_watermark, it.last_stable_offset)),
                ..Returned::new(it.partition_index, it.error_code)
            });
            topic(&it.topic, it.topic_id, &mut all);
        }),
        ResponseBody::ShareFetch(response) => response.responses.iter().for_each(|it| {
            let mut all =
                it.partitions.iter().map(|it| Returned::new(it.partition_index, it.error_code));
            topic("", it.topic_id, &mut all);
        }),
        ResponseBody::ShareAcknowledge(response) => response.responses.iter().for_each(|it| {
            let mut all =
                it.partitions.iter().map(|it| Returned::new(it.partition_index, it.error_code));
            topic("", it.topic_id, &mut all);
        }),
        ResponseBody::ListOffsets(response) => response.topics.iter().for_each(|it| {
            let all = it.partitions.iter();
            let mut all =
                all.map(|it| Returned::new(it.partition_index, it.error_code).at(it.offset));
            topic(&it.name, Uuid::ZERO, &mut all);
        }),
        ResponseBody::OffsetCommit(response) => response.topics.iter().for_each(|it| {
            let mut all =
                it.partitions.iter().map(|it| Returned::new(it.partition_index, it.error_code));
            topic(&it.name, it.topic_id, &mut all);
        }),
        ResponseBody::TxnOffsetCommit(response) => response.topics.iter().for_each(|it| {
            let mut all =
                it.partitions.iter().map(|it| Returned::new(it.partition_index, it.error_code));
            topic(&it.name, it.topic_id, &mut all);
        }),
        ResponseBody::OffsetFetch(response) => {
            let stored = |index, error_code, offset| Returned::new(index, error_code).at(offset);
            for it in &response.topics {
                let all = it.partitions.iter();
                let mut all =
                    all.map(|it| stored(it.partition_index, it.error_code, it.committed_offset));
                topic(&it.name, Uuid::ZERO, &mut all);
            }
            for it in response.groups.iter().take(1).flat_map(|group| &group.topics) {
                let all = it.partitions.iter();
                let mut all =
                    all.map(|it| stored(it.partition_index, it.error_code, it.committed_offset));
                topic(&it.name, it.topic_id, &mut all);
            }
        }
        ResponseBody::AddPartitionsToTxn(response) => {
            for it in &response.results_by_topic_v3_and_below {
                let all = it.results_by_partition.iter();
                let mut all =
                    all.map(|it| Returned::new(it.partition_index, it.partition_error_code));
                topic(&it.name, Uuid::ZERO, &mut all);
            }
        }
        _ => {}
    }
}

/// Copies the fields that describe the whole response.
fn note_fields(request: &mut Request, response: &ResponseBody, metadata: &MetadataCache) {
    macro_rules! note_heartbeat {
        ($it:ident) => {{
            request.member = $it.member_id.as_deref().map(clipped).or(request.member.take());
            request.generation = Some($it.member_epoch);
            request.assignment = $it.assignment.as_ref().map(|assignment| {
                let topics = assignment.topic_partitions.iter().take(MAX_ITEMS);
                topics
                    .map(|it| assigned(&topic_name(metadata, "", it.topic_id), &it.partitions))
                    .collect()
            });
        }};
    }
    match response {
        ResponseBody::FindCoordinator(response) => {
            for coordinator in &mut request.coordinators {
                let batched = response.coordinators.iter().find(|it| it.key == coordinator.key);
                let found = match batched {
                    Some(it) => Some((it.node_id, it.error_code)),
                    None if response.coordinators.is_empty() => {
                        Some((response.node_id, response.error_code))
                    }
                    None => None,
                };
                coordinator.node = found.filter(|(_, code)| *code == 0).map(|(node, _)| node);
            }
        }
        ResponseBody::JoinGroup(it) if !it.member_id.is_empty() => {
            request.member = Some(clipped(&it.member_id));
            request.generation = (it.error_code == 0).then_some(it.generation_id);
        }
        ResponseBody::SyncGroup(it) if it.error_code == 0 => {
            request.assignment = classic_assignment(&it.assignment);
        }
        ResponseBody::ConsumerGroupHeartbeat(it) if it.error_code == 0 => note_heartbeat!(it),
        ResponseBody::ShareGroupHeartbeat(it) if it.error_code == 0 => note_heartbeat!(it),
        ResponseBody::InitProducerId(it) if it.error_code == 0 => {
            request.producer_id = Some(it.producer_id);
            request.producer_epoch = Some(it.producer_epoch);
        }
        _ => {}
    }
}

fn assigned(topic: &str, partitions: &[i32]) -> Assigned {
    let partitions = partitions.iter().copied().take(MAX_ITEMS).collect();
    Assigned { topic: clipped(topic), partitions }
}

/// Decodes an assignment of the consumer protocol. Its later versions only append fields.
fn classic_assignment(bytes: &Bytes) -> Option<Vec<Assigned>> {
    const VERSION_BYTES: usize = 2;
    if bytes.len() < VERSION_BYTES {
        return bytes.is_empty().then(Vec::new);
    }
    let mut decoder = Decoder::new(bytes.slice(VERSION_BYTES..)).with_budget(DEFAULT_BUDGET_BYTES);
    let topics = ConsumerProtocolAssignment::decode(&mut decoder, 0).ok()?.assigned_partitions;
    Some(topics.iter().take(MAX_ITEMS).map(|it| assigned(&it.topic, &it.partitions)).collect())
}
