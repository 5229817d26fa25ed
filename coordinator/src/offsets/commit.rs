//! OffsetCommit handling.
//!
//! | Version | Change |
//! |---|---|
//! | 2-4 | Per-request retention time |
//! | 6 | Leader epochs |
//! | 7 | Static members |
//! | 9 | Member epochs; an unknown group is `GROUP_ID_NOT_FOUND` instead of `ILLEGAL_GENERATION` |
//! | 10 | Topic ids |
//!
//! Unknown partitions are rejected individually and come first in the response. A member validation
//! error applies to all remaining partitions. A commit without a member is accepted if the group is
//! empty, and creates the group if necessary.

use std::collections::BTreeMap;
use std::sync::Arc;

use protocol::messages::offset_commit_request::OffsetCommitRequestPartition;
use protocol::messages::offset_commit_response::{
    OffsetCommitResponsePartition, OffsetCommitResponseTopic,
};
use protocol::messages::{
    OffsetCommitKey, OffsetCommitRequest, OffsetCommitResponse, OffsetCommitValue,
};
use protocol::{ErrorCode, Uuid};

use super::Offsets;
use crate::classic::State;
use crate::group::{GroupKind, Groups};
use crate::record::Record;
use crate::shard::{Call, Context, TimerKey, Topics};

/// The first version with topic ids.
pub(super) const TOPIC_IDS: i16 = 10;
/// The first version that can return `GROUP_ID_NOT_FOUND`.
const GROUP_NOT_FOUND: i16 = 9;

/// A requested topic, restricted to the partitions that exist.
pub(super) struct Accepted {
    pub(super) name: String,
    pub(super) id: Uuid,
    pub(super) partitions: Vec<OffsetCommitRequestPartition>,
}

/// Handles OffsetCommit.
pub(crate) fn commit(
    groups: &mut Groups,
    offsets: &mut Offsets,
    context: &mut Context<'_>,
    call: Call<'_>,
    mut request: OffsetCommitRequest,
) {
    let mut builder = ResponseBuilder::new(call.version);
    let accepted = accept_partitions(context.topics, call.version, &mut request, &mut builder);
    if accepted.is_empty() {
        return context.output.respond(call.token, builder.into_response());
    }
    if let Err(error) = check_member(groups, call.version, &request, &accepted) {
        for topic in &accepted {
            for partition in &topic.partitions {
                builder.add(&topic.name, topic.id, partition.partition_index, error);
            }
        }
        return context.output.respond(call.token, builder.into_response());
    }
    renew_session(groups, context, &request);
    let mut records = Vec::new();
    for topic in &accepted {
        offsets.seen_topics.insert(topic.name.as_str().into(), topic.id);
        for partition in &topic.partitions {
            let error = match record_of(context, &request, topic, partition) {
                Ok(record) => {
                    records.push(record);
                    ErrorCode::None
                }
                Err(error) => error,
            };
            builder.add(&topic.name, topic.id, partition.partition_index, error);
        }
    }
    if records.is_empty() {
        context.output.respond(call.token, builder.into_response());
    } else {
        context.output.write(records, call, builder.into_response());
    }
}

/// Returns the partitions that exist and adds errors for the others to `builder`.
pub(super) fn accept_partitions(
    topics: &dyn Topics,
    version: i16,
    request: &mut OffsetCommitRequest,
    builder: &mut ResponseBuilder,
) -> Vec<Accepted> {
    let mut accepted = Vec::new();
    for topic in std::mem::take(&mut request.topics) {
        let (name, id, missing) = if version >= TOPIC_IDS {
            let name = Some(topic.topic_id)
                .filter(|id| !id.is_zero())
                .and_then(|id| topics.topic_name(id));
            (name.unwrap_or_default(), topic.topic_id, ErrorCode::UnknownTopicId)
        } else {
            let id = topics.topic_id(&topic.name).unwrap_or_default();
            (topic.name, id, ErrorCode::UnknownTopicOrPartition)
        };
        let count = topics.partition_count(&name);
        let error = if count.is_some() { ErrorCode::UnknownTopicOrPartition } else { missing };
        let (known, unknown): (Vec<_>, Vec<_>) = topic
            .partitions
            .into_iter()
            .partition(|partition| (0..count.unwrap_or(0)).contains(&partition.partition_index));
        for partition in unknown {
            builder.add(&name, id, partition.partition_index, error);
        }
        if !known.is_empty() {
            accepted.push(Accepted { name, id, partitions: known });
        }
    }
    accepted
}

fn check_member(
    groups: &Groups,
    version: i16,
    request: &OffsetCommitRequest,
    accepted: &[Accepted],
) -> Result<(), ErrorCode> {
    let (id, generation) = (request.member_id.as_str(), request.generation_id_or_member_epoch);
    let instance_id = request.group_instance_id.as_deref();
    match groups.get(&*request.group_id).map(|group| &group.kind) {
        Some(GroupKind::Classic(group)) => group.check_commit(id, instance_id, generation),
        Some(GroupKind::Consumer(group)) => {
            group.check_commit(id, instance_id, generation, version)?;
            accepted.iter().try_for_each(|topic| {
                topic.partitions.iter().try_for_each(|partition| {
                    let at = partition.partition_index;
                    group.check_commit_partition(id, generation, topic.id, at)
                })
            })
        }
        Some(GroupKind::Share(_)) => Err(ErrorCode::GroupIdNotFound),
        None if generation < 0 => Ok(()),
        None if version >= GROUP_NOT_FOUND => Err(ErrorCode::GroupIdNotFound),
        None => Err(ErrorCode::IllegalGeneration),
    }
}

/// A commit counts as a classic member's heartbeat, except in `CompletingRebalance`.
fn renew_session(groups: &Groups, context: &mut Context<'_>, request: &OffsetCommitRequest) {
    let Some((id, group)) = groups.get_key_value(&*request.group_id) else { return };
    let Some(group) = group.as_classic() else { return };
    if !matches!(group.state, State::Stable | State::PreparingRebalance) {
        return;
    }
    if let Some(member) = group.member(&request.member_id) {
        let key = TimerKey::ClassicMember { group: id.clone(), member: Arc::clone(&member.id) };
        let timeout = u64::try_from(member.session_timeout_ms).unwrap_or(0);
        let at = context.now.monotonic + std::time::Duration::from_millis(timeout);
        context.timers.set(key, at);
    }
}

pub(super) fn record_of(
    context: &Context<'_>,
    request: &OffsetCommitRequest,
    topic: &Accepted,
    partition: &OffsetCommitRequestPartition,
) -> Result<Record, ErrorCode> {
    let metadata = partition.committed_metadata.as_deref().unwrap_or("");
    // Despite the config's name, Kafka measures metadata in UTF-16 code units.
    if metadata.encode_utf16().count() > context.config.offset_metadata_max_bytes {
        return Err(ErrorCode::OffsetMetadataTooLarge);
    }
    let now_ms = context.now.wall_clock_ms;
    let expire_timestamp = match request.retention_time_ms {
        -1 => -1,
        retention => now_ms.saturating_add(retention),
    };
    let key = OffsetCommitKey {
        group: request.group_id.clone(),
        topic: topic.name.clone(),
        partition: partition.partition_index,
    };
    let value = OffsetCommitValue {
        offset: partition.committed_offset,
        leader_epoch: partition.committed_leader_epoch,
        metadata: metadata.to_owned(),
        commit_timestamp: now_ms,
        expire_timestamp,
        // The record version with an expiry time has no topic id field.
        topic_id: if expire_timestamp == -1 { topic.id } else { Uuid::ZERO },
        ..OffsetCommitValue::default()
    };
    Ok(Record::OffsetCommit(key, Some(value)))
}

/// Groups partition results by topic, in order of first appearance.
pub(super) struct ResponseBuilder {
    by_id: bool,
    topics: Vec<OffsetCommitResponseTopic>,
    positions: BTreeMap<(Uuid, String), usize>,
}

impl ResponseBuilder {
    pub(super) fn new(version: i16) -> ResponseBuilder {
        ResponseBuilder {
            by_id: version >= TOPIC_IDS,
            topics: Vec::new(),
            positions: BTreeMap::new(),
        }
    }

    pub(super) fn add(&mut self, name: &str, id: Uuid, partition_index: i32, error: ErrorCode) {
        let key = if self.by_id { (id, String::new()) } else { (Uuid::ZERO, name.to_owned()) };
        let topics = &mut self.topics;
        let at = *self.positions.entry(key).or_insert_with_key(|(id, name)| {
            topics.push(OffsetCommitResponseTopic {
                name: name.clone(),
                topic_id: *id,
                ..OffsetCommitResponseTopic::default()
            });
            topics.len() - 1
        });
        self.topics[at].partitions.push(OffsetCommitResponsePartition {
            partition_index,
            error_code: error.code(),
            ..OffsetCommitResponsePartition::default()
        });
    }

    pub(super) fn into_response(self) -> OffsetCommitResponse {
        OffsetCommitResponse { topics: self.topics, ..OffsetCommitResponse::default() }
    }
}
