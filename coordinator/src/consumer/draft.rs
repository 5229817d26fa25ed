//! Stages a request's records against a copy of the group. Staging and log replay share one
//! function, so each step sees the preceding records and a replayed group equals the live one.

use protocol::messages::ConsumerGroupTargetAssignmentMemberValue;

use super::group::{ConsumerGroup, FIRST_EPOCH, ResolvedRegex};
use super::member::Member;
use crate::assignor::Partitions;
use crate::record::Record;

/// A group and the records staged for it.
pub(super) struct Draft<'a> {
    base: &'a ConsumerGroup,
    changed: Option<Box<ConsumerGroup>>,
    records: Vec<Record>,
}

impl<'a> Draft<'a> {
    pub(super) fn of(base: &'a ConsumerGroup) -> Draft<'a> {
        Draft { base, changed: None, records: Vec::new() }
    }

    /// The group before any staged record.
    pub(super) fn base(&self) -> &'a ConsumerGroup {
        self.base
    }

    /// The group with all staged records applied, except those from [`Draft::push_last`].
    pub(super) fn group(&self) -> &ConsumerGroup {
        self.changed.as_deref().unwrap_or(self.base)
    }

    /// Stages and applies a record.
    pub(super) fn push(&mut self, record: Record) {
        let changed = self.changed.get_or_insert_with(|| Box::new(self.base.clone()));
        apply(changed, &record);
        self.records.push(record);
    }

    /// Stages and applies several records.
    pub(super) fn extend(&mut self, records: impl IntoIterator<Item = Record>) {
        for record in records {
            self.push(record);
        }
    }

    /// Stages a record that no later step reads, which avoids copying the group.
    pub(super) fn push_last(&mut self, record: Record) {
        self.records.push(record);
    }

    /// The staged records, in order.
    pub(super) fn into_records(self) -> Vec<Record> {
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
