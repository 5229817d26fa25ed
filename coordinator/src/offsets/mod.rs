//! Committed offsets by group, topic and partition. The handlers in the submodules only produce
//! records; the offsets change when those records are replayed.

mod commit;
mod delete;
mod expiry;
mod fetch;
mod transactional;

use std::collections::BTreeMap;
use std::sync::Arc;

use protocol::messages::{OffsetCommitKey, OffsetCommitValue};
use protocol::{Offset, Uuid};

pub(crate) use commit::commit;
pub(crate) use delete::{delete_groups, delete_offsets};
pub(crate) use expiry::{expire, on_topics_changed};
pub(crate) use fetch::fetch;
pub(crate) use transactional::{reject_txn_commit, txn_commit};

use crate::classic::ClassicGroup;
use crate::group::{Group, Groups};
use crate::record::Record;
use crate::shard::Topics;

/// One committed offset.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) struct Committed {
    pub offset: i64,
    /// -1 if the client sent none.
    pub leader_epoch: i32,
    pub metadata: String,
    pub commit_timestamp_ms: i64,
    /// Explicit expiry time (OffsetCommit v2 to v4), which overrides the broker's retention.
    pub expire_timestamp_ms: Option<i64>,
    /// The topic id at commit time. Zero in older record versions.
    pub topic_id: Uuid,
    /// The log offset of the commit record.
    pub record_offset: Offset,
}

type ByPartition = BTreeMap<i32, Committed>;
type ByTopic = BTreeMap<Arc<str>, ByPartition>;

/// The committed offsets of the shard's groups.
#[derive(Clone, PartialEq, Debug, Default)]
pub(crate) struct Offsets {
    by_group: BTreeMap<Arc<str>, ByTopic>,
    /// Topics observed in the cluster metadata. Only these can be detected as deleted, so a broker
    /// with stale metadata keeps the offsets of topics it does not know yet.
    seen_topics: BTreeMap<Arc<str>, Uuid>,
    /// Offsets of open transactions.
    pub(crate) pending: transactional::Pending,
}

impl Offsets {
    /// The offsets of one group.
    pub(crate) fn of_group(&self, group: &str) -> Option<&ByTopic> {
        self.by_group.get(group)
    }

    /// The offset of each group for one partition.
    pub(crate) fn of_partition(&self, topic: &str, partition: i32) -> Vec<(String, i64)> {
        let offset = |topics: &ByTopic| Some(topics.get(topic)?.get(&partition)?.offset);
        let groups = self.by_group.iter();
        groups.filter_map(|(id, topics)| offset(topics).map(|at| (id.to_string(), at))).collect()
    }

    fn get(&self, group: &str, topic: &str, partition: i32) -> Option<&Committed> {
        self.by_group.get(group)?.get(topic)?.get(&partition)
    }

    /// Applies an offset record. An unknown group is created empty, which supports consumers that
    /// assign partitions manually.
    pub(crate) fn replay(
        &mut self,
        groups: &mut Groups,
        key: &OffsetCommitKey,
        value: Option<&OffsetCommitValue>,
        offset: Offset,
    ) {
        let Some(value) = value else {
            self.remove(&key.group, &key.topic, key.partition);
            self.pending.remove(&key.group, &key.topic, key.partition);
            return;
        };
        let group = group_of(groups, &key.group, value.commit_timestamp);
        let committed = Committed {
            offset: value.offset,
            leader_epoch: value.leader_epoch,
            metadata: value.metadata.clone(),
            commit_timestamp_ms: value.commit_timestamp,
            expire_timestamp_ms: Some(value.expire_timestamp).filter(|at| *at != -1),
            topic_id: value.topic_id,
            record_offset: offset,
        };
        let topics = self.by_group.entry(group).or_default();
        match topics.get_mut(&*key.topic) {
            Some(partitions) => partitions.insert(key.partition, committed),
            None => topics
                .entry(key.topic.as_str().into())
                .or_default()
                .insert(key.partition, committed),
        };
    }

    fn remove(&mut self, group: &str, topic: &str, partition: i32) {
        let Some(topics) = self.by_group.get_mut(group) else { return };
        if let Some(partitions) = topics.get_mut(topic) {
            partitions.remove(&partition);
            if partitions.is_empty() {
                topics.remove(topic);
            }
        }
        if topics.is_empty() {
            self.by_group.remove(group);
        }
    }

    /// Tombstones for all offsets of a group, including pending transactional ones.
    pub(crate) fn tombstones(&self, group: &str) -> Vec<Record> {
        let mut keys = self.pending.of_group(group);
        for (topic, partitions) in self.by_group.get(group).into_iter().flatten() {
            keys.extend(partitions.keys().map(|at| (&**topic, *at)));
        }
        let each = keys.into_iter();
        each.map(|(topic, partition)| tombstone(group, topic, partition)).collect()
    }

    /// Whether the partition has a committed or pending offset.
    fn has(&self, group: &str, topic: &str, partition: i32) -> bool {
        self.get(group, topic, partition).is_some() || self.pending.has(group, topic, partition)
    }

    /// Records the current ids of the topics that have offsets.
    pub(crate) fn record_seen_topics(&mut self, topics: &dyn Topics) {
        let names: Vec<Arc<str>> =
            self.by_group.values().flat_map(|by_topic| by_topic.keys().cloned()).collect();
        let known =
            names.into_iter().filter_map(|name| Some((name.clone(), topics.topic_id(&name)?)));
        self.seen_topics = known.collect();
    }
}

/// Returns the shared group id, creating an empty group if necessary.
fn group_of(groups: &mut Groups, group: &str, timestamp_ms: i64) -> Arc<str> {
    if let Some((id, _)) = groups.get_key_value(group) {
        return id.clone();
    }
    let id: Arc<str> = group.into();
    groups.insert(id.clone(), Group::classic(ClassicGroup::empty(timestamp_ms)));
    id
}

/// The tombstone that deletes an offset.
fn tombstone(group: &str, topic: &str, partition: i32) -> Record {
    let key = OffsetCommitKey { group: group.to_owned(), topic: topic.to_owned(), partition };
    Record::OffsetCommit(key, None)
}

/// The later of two offsets that a reader has seen.
pub(crate) fn later(one: Option<Offset>, other: Option<Offset>) -> Option<Offset> {
    one.max(other)
}
