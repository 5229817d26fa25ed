//! Summarizes a request for the journal. It copies only the fields named here, so credentials and
//! configuration values never reach it.

use protocol::messages::{FindCoordinatorRequest, ProduceRequest};
use protocol::records::{BatchView, ReadBuffer, first_batch};
use protocol::{Records, RequestBody, Uuid};

use super::topic_name;
use crate::core::journal::{
    Coordinator, CoordinatorKind, Data, MAX_ITEMS, Record, Request, Summary, clipped,
};
use crate::core::metadata_cache::MetadataCache;

/// The memory that the records of one request may take in the journal.
const MAX_RECORDS_BYTES: usize = 2 << 20;
/// A batch that decompresses to more than this is listed without its records.
const MAX_BATCH_BYTES: usize = 16 << 20;

/// Produced records are decoded only `with_records`.
pub(super) fn summarize(
    body: &RequestBody,
    version: i16,
    metadata: &MetadataCache,
    with_records: bool,
) -> Summary {
    let mut summary = Summary::default();
    (summary.request.api, summary.request.version) = (body.api_key().name().to_owned(), version);
    note_fields(&mut summary.request, body);
    let mut list = |name: &str, id: Uuid, index: i32, offset: Option<i64>| {
        if let Some((partition, _)) = summary.partition(&topic_name(metadata, name, id), index) {
            partition.offset = offset;
        }
    };
    match body {
        RequestBody::Produce(request) => {
            let budget_bytes = if with_records { MAX_RECORDS_BYTES } else { 0 };
            note_batches(&mut summary, request, metadata, budget_bytes);
        }
        RequestBody::Fetch(request) => {
            for topic in &request.topics {
                for it in &topic.partitions {
                    list(&topic.topic, topic.topic_id, it.partition, Some(it.fetch_offset));
                }
            }
        }
        RequestBody::ListOffsets(request) => {
            for topic in &request.topics {
                for it in &topic.partitions {
                    list(&topic.name, Uuid::ZERO, it.partition_index, None);
                }
            }
        }
        RequestBody::OffsetCommit(request) => {
            for topic in &request.topics {
                for it in &topic.partitions {
                    list(
                        &topic.name,
                        topic.topic_id,
                        it.partition_index,
                        Some(it.committed_offset),
                    );
                }
            }
        }
        RequestBody::TxnOffsetCommit(request) => {
            for topic in &request.topics {
                for it in &topic.partitions {
                    list(
                        &topic.name,
                        topic.topic_id,
                        it.partition_index,
                        Some(it.committed_offset),
                    );
                }
            }
        }
        RequestBody::AddPartitionsToTxn(request) => {
            for topic in &request.v3_and_below_topics {
                for index in &topic.partitions {
                    list(&topic.name, Uuid::ZERO, *index, None);
                }
            }
        }
        _ => {}
    }
    summary
}

/// The id of the member whose session a request renews, or of the transaction that it ends.
#[cfg(feature = "host")]
pub(crate) fn keeps_alive(body: &RequestBody) -> Option<String> {
    let mut request = Request::default();
    note_fields(&mut request, body);
    if request.commit.is_some() { request.transactional_id } else { request.member }
}

/// Copies the fields that describe the whole request.
fn note_fields(request: &mut Request, body: &RequestBody) {
    match body {
        RequestBody::Produce(it) => {
            request.acks = Some(it.acks);
            request.transactional_id = it.transactional_id.as_deref().map(clipped);
        }
        RequestBody::Fetch(it) => {
            let mut partitions = it.topics.iter().flat_map(|topic| &topic.partitions);
            request.with_leader_epoch = partitions.any(|it| it.current_leader_epoch >= 0);
            request.read_committed = Some(it.isolation_level == 1);
            request.incremental = it.session_epoch > 0;
        }
        RequestBody::ListOffsets(it) => {
            let mut partitions = it.topics.iter().flat_map(|topic| &topic.partitions);
            request.with_leader_epoch = partitions.any(|it| it.current_leader_epoch >= 0);
            request.read_committed = Some(it.isolation_level == 1);
        }
        RequestBody::OffsetForLeaderEpoch(it) => {
            let mut partitions = it.topics.iter().flat_map(|topic| &topic.partitions);
            request.with_leader_epoch = partitions.any(|it| it.current_leader_epoch >= 0);
        }
        RequestBody::Metadata(it) => {
            request.topics = names(it.topics.iter().flatten().filter_map(|it| it.name.as_ref()));
        }
        RequestBody::CreateTopics(it) => {
            request.topics = names(it.topics.iter().map(|it| &it.name))
        }
        RequestBody::ApiVersions(it) if !it.client_software_name.is_empty() => {
            let software = format!("{} {}", it.client_software_name, it.client_software_version);
            request.client_software = Some(clipped(&software));
        }
        RequestBody::FindCoordinator(it) => request.coordinators = coordinators(it),
        RequestBody::JoinGroup(it) => {
            note_member(request, &it.group_id, &it.member_id, None);
            request.protocol_type =
                (it.protocol_type != "consumer").then(|| clipped(&it.protocol_type));
        }
        RequestBody::SyncGroup(it) => {
            note_member(request, &it.group_id, &it.member_id, Some(it.generation_id));
        }
        RequestBody::Heartbeat(it) => {
            note_member(request, &it.group_id, &it.member_id, Some(it.generation_id));
        }
        RequestBody::LeaveGroup(it) => {
            let member = it.members.first().map_or(&it.member_id, |first| &first.member_id);
            note_member(request, &it.group_id, member, None);
        }
        RequestBody::ConsumerGroupHeartbeat(it) => {
            note_member(request, &it.group_id, &it.member_id, Some(it.member_epoch));
            request.topics = names(it.subscribed_topic_names.iter().flatten());
        }
        RequestBody::ShareGroupHeartbeat(it) => {
            note_member(request, &it.group_id, &it.member_id, Some(it.member_epoch));
            request.topics = names(it.subscribed_topic_names.iter().flatten());
        }
        RequestBody::OffsetCommit(it) => {
            note_member(
                request,
                &it.group_id,
                &it.member_id,
                Some(it.generation_id_or_member_epoch),
            );
        }
        RequestBody::OffsetFetch(it) => {
            let group = it.groups.first().map_or(&it.group_id, |first| &first.group_id);
            note_member(request, group, "", None);
        }
        RequestBody::InitProducerId(it) => {
            request.transactional_id = it.transactional_id.as_deref().map(clipped);
        }
        RequestBody::AddPartitionsToTxn(it) => {
            // Only brokers use the later versions.
            let (id, epoch) = (it.v3_and_below_producer_id, it.v3_and_below_producer_epoch);
            note_transaction(request, &it.v3_and_below_transactional_id, id, epoch);
        }
        RequestBody::AddOffsetsToTxn(it) => {
            note_member(request, &it.group_id, "", None);
            note_transaction(request, &it.transactional_id, it.producer_id, it.producer_epoch);
        }
        RequestBody::TxnOffsetCommit(it) => {
            note_member(
                request,
                &it.group_id,
                &it.member_id,
                Some(it.generation_id_or_member_epoch),
            );
            note_transaction(request, &it.transactional_id, it.producer_id, it.producer_epoch);
        }
        RequestBody::EndTxn(it) => {
            request.commit = Some(it.committed);
            note_transaction(request, &it.transactional_id, it.producer_id, it.producer_epoch);
        }
        _ => {}
    }
}

fn names<'a>(names: impl Iterator<Item = &'a String>) -> Vec<String> {
    names.take(MAX_ITEMS).map(|name| clipped(name)).collect()
}

pub(super) fn note_member(
    request: &mut Request,
    group: &str,
    member: &str,
    generation: Option<i32>,
) {
    (request.group, request.generation) = (Some(clipped(group)), generation);
    request.member = (!member.is_empty()).then(|| clipped(member));
}

fn note_transaction(request: &mut Request, id: &str, producer_id: i64, producer_epoch: i16) {
    request.transactional_id = Some(clipped(id));
    (request.producer_id, request.producer_epoch) = (Some(producer_id), Some(producer_epoch));
}

fn coordinators(request: &FindCoordinatorRequest) -> Vec<Coordinator> {
    let kind = match request.key_type {
        0 => CoordinatorKind::Group,
        1 => CoordinatorKind::Transaction,
        _ => return Vec::new(),
    };
    let single = request.coordinator_keys.is_empty().then_some(&request.key);
    let keys = names(request.coordinator_keys.iter().chain(single));
    keys.into_iter().map(|key| Coordinator { kind, key, node: None }).collect()
}

fn note_batches(
    summary: &mut Summary,
    request: &ProduceRequest,
    metadata: &MetadataCache,
    mut budget_bytes: usize,
) {
    for topic in &request.topic_data {
        let name = topic_name(metadata, &topic.name, topic.topic_id);
        for data in &topic.partition_data {
            let Some((partition, _)) = summary.partition(&name, data.index) else { continue };
            let Some(Records::Bytes(bytes)) = &data.records else { continue };
            let Ok(Some(batch)) = first_batch(bytes) else { continue };
            partition.record_count = usize::try_from(batch.count()).unwrap_or(0);
            partition.records = records(&batch, &mut budget_bytes);
            if batch.has_producer_id() {
                partition.sequence = Some(batch.base_sequence());
                summary.request.producer_id = Some(batch.producer_id().get());
                summary.request.producer_epoch = Some(batch.producer_epoch().get());
            }
        }
    }
}

/// Decodes records until the budget is used up, or the batch turns out to be invalid.
fn records(batch: &BatchView<'_>, budget_bytes: &mut usize) -> Vec<Record> {
    let (mut kept, mut buffer) = (Vec::new(), ReadBuffer::default());
    if *budget_bytes == 0 {
        return kept;
    }
    let Ok(records) = batch.records(&mut buffer, MAX_BATCH_BYTES) else { return kept };
    for record in records.map_while(Result::ok) {
        let headers = record.headers.take(MAX_ITEMS);
        let record = Record {
            key: record.key.map(Data::from),
            value: record.value.map(Data::from),
            headers: headers
                .map(|it| (clipped(&it.key_text()), it.value.map(Data::from)))
                .collect(),
        };
        *budget_bytes = budget_bytes.saturating_sub(record.size_bytes());
        if *budget_bytes == 0 {
            break;
        }
        kept.push(record);
    }
    kept
}
