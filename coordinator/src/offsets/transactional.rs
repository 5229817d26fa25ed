//! TxnOffsetCommit handling (KIP-98, KIP-447). Offsets are written immediately, take effect at the
//! commit marker and are discarded at the abort marker.
//!
//! Version 3 identifies the member, so that one that lost its partitions is fenced. Version 6 uses
//! topic ids. Requests without a member skip member validation. Until the marker arrives, the
//! offset does not expire and `require_stable` fetches get `UNSTABLE_OFFSET_COMMIT`.

use std::collections::{BTreeMap, BTreeSet};

use protocol::messages::offset_commit_request::{
    OffsetCommitRequestPartition, OffsetCommitRequestTopic,
};
use protocol::messages::txn_offset_commit_response::{
    TxnOffsetCommitResponsePartition, TxnOffsetCommitResponseTopic,
};
use protocol::messages::{
    OffsetCommitKey, OffsetCommitRequest, OffsetCommitValue, TxnOffsetCommitRequest,
    TxnOffsetCommitResponse,
};
use protocol::{ErrorCode, Offset, ProducerEpoch, ProducerId};

use super::Offsets;
use super::commit::{Accepted, ResponseBuilder, TOPIC_IDS, accept_partitions, record_of};
use crate::group::{GroupKind, Groups};
use crate::shard::{Call, Context, Topics};

/// The first version with topic ids.
const TXN_TOPIC_IDS: i16 = 6;
/// The version of OffsetCommit whose rules a commit without topic ids follows.
const WITHOUT_TOPIC_IDS: i16 = 9;

/// Group, topic, partition.
type OffsetKey = (String, String, i32);

/// Offsets of open transactions.
#[derive(Clone, PartialEq, Debug, Default)]
pub(crate) struct Pending {
    by_producer: BTreeMap<ProducerId, BTreeMap<OffsetKey, (OffsetCommitValue, Offset)>>,
    /// Producers with a pending offset, by group and partition.
    by_group: BTreeMap<String, BTreeMap<(String, i32), BTreeSet<ProducerId>>>,
}

impl Pending {
    fn insert(
        &mut self,
        producer: ProducerId,
        offset_key: OffsetKey,
        value: (OffsetCommitValue, Offset),
    ) {
        let (group, topic, partition) = offset_key.clone();
        let partitions = self.by_group.entry(group).or_default();
        partitions.entry((topic, partition)).or_default().insert(producer);
        self.by_producer.entry(producer).or_default().insert(offset_key, value);
    }

    /// Whether the partition has a pending offset.
    pub(crate) fn has(&self, group: &str, topic: &str, partition: i32) -> bool {
        let partitions = self.by_group.get(group);
        partitions.is_some_and(|found| found.contains_key(&(topic.to_owned(), partition)))
    }

    /// Whether the group has any pending offset.
    pub(crate) fn has_group(&self, group: &str) -> bool {
        self.by_group.contains_key(group)
    }

    /// The group's partitions with pending offsets.
    pub(crate) fn of_group(&self, group: &str) -> BTreeSet<(&str, i32)> {
        let partitions = self.by_group.get(group).into_iter().flat_map(BTreeMap::keys);
        partitions.map(|(topic, partition)| (topic.as_str(), *partition)).collect()
    }

    /// Applies a tombstone, so that a later commit marker cannot restore the offset.
    pub(super) fn remove(&mut self, group: &str, topic: &str, partition: i32) {
        let Some(partitions) = self.by_group.get_mut(group) else { return };
        let producers = partitions.remove(&(topic.to_owned(), partition));
        if partitions.is_empty() {
            self.by_group.remove(group);
        }
        let offset_key = (group.to_owned(), topic.to_owned(), partition);
        for producer in producers.into_iter().flatten() {
            if let Some(offsets) = self.by_producer.get_mut(&producer) {
                offsets.remove(&offset_key);
                if offsets.is_empty() {
                    self.by_producer.remove(&producer);
                }
            }
        }
    }

    /// Removes and returns all pending offsets of a producer.
    fn take(&mut self, producer: ProducerId) -> BTreeMap<OffsetKey, (OffsetCommitValue, Offset)> {
        let offsets = self.by_producer.remove(&producer).unwrap_or_default();
        for (group, topic, partition) in offsets.keys() {
            let Some(partitions) = self.by_group.get_mut(group) else { continue };
            let at = (topic.clone(), *partition);
            if let Some(producers) = partitions.get_mut(&at) {
                producers.remove(&producer);
                if producers.is_empty() {
                    partitions.remove(&at);
                }
            }
            if partitions.is_empty() {
                self.by_group.remove(group);
            }
        }
        offsets
    }
}

impl Offsets {
    /// Applies a transactional offset record, creating the group if necessary.
    pub(crate) fn replay_transactional(
        &mut self,
        groups: &mut Groups,
        producer: ProducerId,
        key: &OffsetCommitKey,
        value: Option<&OffsetCommitValue>,
        offset: Offset,
    ) {
        let Some(value) = value else {
            return self.replay(groups, key, None, offset);
        };
        super::group_of(groups, &key.group, value.commit_timestamp);
        let offset_key = (key.group.clone(), key.topic.clone(), key.partition);
        self.pending.insert(producer, offset_key, (value.clone(), offset));
    }

    /// Commits or discards the producer's pending offsets and returns the affected groups.
    ///
    /// A committed offset that is later in the log takes precedence.
    pub(crate) fn end_transaction(
        &mut self,
        groups: &mut Groups,
        producer: ProducerId,
        commit: bool,
    ) -> Vec<String> {
        let mut touched = Vec::new();
        for ((group, topic, partition), (value, offset)) in self.pending.take(producer) {
            let known = self.get(&group, &topic, partition);
            if commit && known.is_none_or(|known| known.record_offset < offset) {
                let key = OffsetCommitKey { group: group.clone(), topic, partition };
                self.replay(groups, &key, Some(&value), offset);
            }
            touched.push(group);
        }
        touched.dedup();
        touched
    }
}

/// Handles TxnOffsetCommit.
pub(crate) fn txn_commit(
    groups: &Groups,
    offsets: &mut Offsets,
    context: &mut Context<'_>,
    call: Call<'_>,
    request: TxnOffsetCommitRequest,
) {
    let producer = (ProducerId(request.producer_id), ProducerEpoch(request.producer_epoch));
    let version = commit_version(call.version);
    let mut commit = as_commit(request);
    let mut builder = ResponseBuilder::new(version);
    let accepted = accept_partitions(context.topics, version, &mut commit, &mut builder);
    let member_error = check_member(groups, &commit, &accepted).err();
    let mut records = Vec::new();
    for topic in &accepted {
        if member_error.is_none() {
            offsets.seen_topics.insert(topic.name.as_str().into(), topic.id);
        }
        for partition in &topic.partitions {
            let record = match member_error {
                Some(error) => Err(error),
                None => record_of(context, &commit, topic, partition),
            };
            let error = record.map_or_else(
                |error| error,
                |record| {
                    records.push(record);
                    ErrorCode::None
                },
            );
            builder.add(&topic.name, topic.id, partition.partition_index, error);
        }
    }
    let response = to_txn_response(builder);
    if records.is_empty() {
        context.output.respond(call.token, response);
    } else {
        context.output.write_transactional(records, producer, call, response);
    }
}

/// Fails the partitions that exist with `error`, and reports the others as unknown.
pub(crate) fn reject_txn_commit(
    topics: &dyn Topics,
    version: i16,
    request: TxnOffsetCommitRequest,
    error: ErrorCode,
) -> TxnOffsetCommitResponse {
    let version = commit_version(version);
    let mut builder = ResponseBuilder::new(version);
    for topic in accept_partitions(topics, version, &mut as_commit(request), &mut builder) {
        for partition in &topic.partitions {
            builder.add(&topic.name, topic.id, partition.partition_index, error);
        }
    }
    to_txn_response(builder)
}

/// The OffsetCommit version whose rules a TxnOffsetCommit version follows.
fn commit_version(version: i16) -> i16 {
    if version >= TXN_TOPIC_IDS { TOPIC_IDS } else { WITHOUT_TOPIC_IDS }
}

fn check_member(
    groups: &Groups,
    commit: &OffsetCommitRequest,
    accepted: &[Accepted],
) -> Result<(), ErrorCode> {
    let (id, generation) = (commit.member_id.as_str(), commit.generation_id_or_member_epoch);
    let instance_id = commit.group_instance_id.as_deref();
    let has_no_member = generation < 0 && id.is_empty() && instance_id.is_none();
    match groups.get(&*commit.group_id).map(|group| &group.kind) {
        None if generation < 0 => Ok(()),
        None => Err(ErrorCode::IllegalGeneration),
        Some(GroupKind::Share(_)) => Err(ErrorCode::GroupIdNotFound),
        Some(_) if has_no_member => Ok(()),
        Some(GroupKind::Classic(group)) => group.check_txn_commit(id, instance_id, generation),
        Some(GroupKind::Consumer(group)) => {
            let checked =
                group.check_commit(id, instance_id, generation, WITHOUT_TOPIC_IDS).and_then(|()| {
                    accepted.iter().try_for_each(|topic| {
                        topic.partitions.iter().try_for_each(|partition| {
                            let at = partition.partition_index;
                            group.check_commit_partition(id, generation, topic.id, at)
                        })
                    })
                });
            checked.map_err(|error| match error {
                // Producers do not understand member epoch errors.
                ErrorCode::StaleMemberEpoch => ErrorCode::IllegalGeneration,
                other => other,
            })
        }
    }
}

/// Converts the request to the equivalent OffsetCommit.
fn as_commit(request: TxnOffsetCommitRequest) -> OffsetCommitRequest {
    let topics = request.topics.into_iter().map(|topic| OffsetCommitRequestTopic {
        name: topic.name,
        topic_id: topic.topic_id,
        partitions: topic
            .partitions
            .into_iter()
            .map(|partition| OffsetCommitRequestPartition {
                partition_index: partition.partition_index,
                committed_offset: partition.committed_offset,
                committed_leader_epoch: partition.committed_leader_epoch,
                committed_metadata: partition.committed_metadata,
                ..OffsetCommitRequestPartition::default()
            })
            .collect(),
        ..OffsetCommitRequestTopic::default()
    });
    OffsetCommitRequest {
        group_id: request.group_id,
        generation_id_or_member_epoch: request.generation_id_or_member_epoch,
        member_id: request.member_id,
        group_instance_id: request.group_instance_id,
        retention_time_ms: -1,
        topics: topics.collect(),
        ..OffsetCommitRequest::default()
    }
}

fn to_txn_response(builder: ResponseBuilder) -> TxnOffsetCommitResponse {
    let topics = builder.into_response().topics.into_iter();
    let topics = topics.map(|topic| TxnOffsetCommitResponseTopic {
        name: topic.name,
        topic_id: topic.topic_id,
        partitions: topic
            .partitions
            .into_iter()
            .map(|partition| TxnOffsetCommitResponsePartition {
                partition_index: partition.partition_index,
                error_code: partition.error_code,
                ..TxnOffsetCommitResponsePartition::default()
            })
            .collect(),
        ..TxnOffsetCommitResponseTopic::default()
    });
    TxnOffsetCommitResponse { topics: topics.collect(), ..TxnOffsetCommitResponse::default() }
}
