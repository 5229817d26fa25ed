//! Stages a request's records against a copy of the group. Staging and log replay share one
//! function, so each step sees the preceding records and a replayed group equals the live one.

use protocol::messages::ConsumerGroupTargetAssignmentMemberValue;

use super::group::{ConsumerGroup, FIRST_EPOCH, ResolvedRegex};
use super::member::Member;
use crate::assignor::Partitions;
use crate::record::Record;

/// A group whose persisted state is the result of its records.
pub(crate) trait Replay: Clone {
    type Record;

    /// Applies a record. The caller handles the group's own tombstone.
    fn apply(&mut self, record: &Self::Record);
}

impl Replay for ConsumerGroup {
    type Record = Record;

    fn apply(&mut self, record: &Record) {
        apply(self, record);
    }
}

/// A group and the records staged for it.
pub(crate) struct Draft<'a, G: Replay = ConsumerGroup> {
    base: &'a G,
    changed: Option<Box<G>>,
    records: Vec<G::Record>,
}

impl<'a, G: Replay> Draft<'a, G> {
    pub(crate) fn of(base: &'a G) -> Draft<'a, G> {
        Draft { base, changed: None, records: Vec::new() }
    }

    /// The group before any staged record.
    pub(crate) fn base(&self) -> &'a G {
        self.base
    }

    /// The group with all staged records applied, except those from [`Draft::push_last`].
    pub(crate) fn group(&self) -> &G {
        self.changed.as_deref().unwrap_or(self.base)
    }

    /// Stages and applies a record.
    pub(crate) fn push(&mut self, record: G::Record) {
        let changed = self.changed.get_or_insert_with(|| Box::new(self.base.clone()));
        changed.apply(&record);
        self.records.push(record);
    }

    /// Stages and applies several records.
    pub(crate) fn extend(&mut self, records: impl IntoIterator<Item = G::Record>) {
        for record in records {
            self.push(record);
        }
    }

    /// Stages a record that no later step reads, which avoids copying the group.
    pub(crate) fn push_last(&mut self, record: G::Record) {
        self.records.push(record);
    }

    /// The staged records, in order.
    pub(crate) fn into_records(self) -> Vec<G::Record> {
        self.records
    }
}

/// Applies a record. Tombstones for absent entries are ignored. The caller handles the group's own
/// tombstone.
pub(super) fn apply(group: &mut ConsumerGroup, record: &Record) {
    match record {
        Record::ConsumerGroupMetadata(_, Some(value)) => {
            group.epoch = value.epoch;
            group.metadata_hash = value.metadata_hash;
        }
        Record::ConsumerGroupPartitionMetadata(_, value) => {
            group.has_partition_metadata = value.is_some();
        }
        Record::ConsumerGroupMemberMetadata(key, Some(value)) => {
            change(group, &key.member_id, |member| member.update_metadata(value));
        }
        Record::ConsumerGroupMemberMetadata(key, None) => group.remove_member(&key.member_id),
        Record::ConsumerGroupTargetAssignmentMetadata(_, value) => {
            group.assignment_epoch = value.as_ref().map_or(FIRST_EPOCH, |v| v.assignment_epoch);
            group.assignment_timestamp_ms = value.as_ref().map_or(0, |v| v.assignment_timestamp);
        }
        Record::ConsumerGroupTargetAssignmentMember(key, Some(value)) => {
            group.target.insert(key.member_id.as_str().into(), target(value));
        }
        Record::ConsumerGroupTargetAssignmentMember(key, None) => {
            group.target.remove(key.member_id.as_str());
        }
        Record::ConsumerGroupCurrentMemberAssignment(key, Some(value)) => {
            change(group, &key.member_id, |member| member.update_assignment(value));
        }
        Record::ConsumerGroupCurrentMemberAssignment(key, None)
            if group.member(&key.member_id).is_some() =>
        {
            change(group, &key.member_id, Member::clear_assignment);
        }
        Record::ConsumerGroupRegularExpression(key, Some(value)) => {
            let resolved = ResolvedRegex {
                topics: value.topics.iter().cloned().collect(),
                version: value.version,
                timestamp_ms: value.timestamp,
            };
            group.regexes.insert(key.regular_expression.clone(), resolved);
        }
        Record::ConsumerGroupRegularExpression(key, None) => {
            group.regexes.remove(&key.regular_expression);
        }
        _ => {}
    }
}

/// Updates a member, creating it with defaults if absent.
fn change(group: &mut ConsumerGroup, id: &str, with: impl FnOnce(&mut Member)) {
    let mut member = group.member(id).cloned().unwrap_or_default();
    with(&mut member);
    group.put_member(id, member);
}

fn target(value: &ConsumerGroupTargetAssignmentMemberValue) -> Partitions {
    let mut target = Partitions::new();
    for topic in &value.topic_partitions {
        target.entry(topic.topic_id).or_default().extend(&topic.partitions);
    }
    target.retain(|_, partitions| !partitions.is_empty());
    target
}
