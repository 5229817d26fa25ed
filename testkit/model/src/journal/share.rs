//! Follows each record that a share group has delivered, from the requests of its members.

use std::collections::BTreeMap;

use super::history::Part;
use super::{AcknowledgeType, Acquired, Applied, Delivery, Entry, Event, Partition, Request};

/// Further records are not followed. A batch of a compacted log can span any number of offsets.
const MAX_RECORDS: usize = 200_000;

/// What has become of a delivered record.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
#[non_exhaustive]
pub enum ShareState {
    /// A member holds it, unless its lock has expired.
    Acquired,
    /// It is to be delivered again.
    Available,
    /// A member has accepted it.
    Accepted,
    /// A member has rejected it.
    Rejected,
    /// Its last allowed delivery has ended without either.
    Archived,
    /// The offset has no record.
    Gap,
}

/// A record that a share group has delivered.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct ShareRecord {
    /// Its state.
    pub state: ShareState,
    /// The count of its last delivery.
    pub delivery_count: i16,
    /// The position of the entry that delivered it last.
    pub delivered_at: usize,
    /// The position of the entry that has acknowledged it since.
    pub acknowledged_at: Option<usize>,
    /// Whether the broker is known to have stored that it is done with.
    is_final: bool,
    is_last_delivery: bool,
    member: Option<String>,
    client: String,
    connection: Option<u64>,
}

impl ShareRecord {
    /// Whether the group may deliver it again.
    pub fn is_in_flight(&self) -> bool {
        matches!(self.state, ShareState::Acquired | ShareState::Available)
    }

    fn release(&mut self) {
        if self.state == ShareState::Acquired {
            self.state =
                if self.is_last_delivery { ShareState::Archived } else { ShareState::Available };
        }
    }
}

/// A group, a topic and a partition index.
pub type SharePartition = (String, String, i32);

/// The records that share groups have delivered.
///
/// An acknowledgement whose outcome is unknown counts until the record is delivered again.
#[derive(Debug, Default)]
pub struct ShareRecords {
    partitions: BTreeMap<SharePartition, BTreeMap<i64, ShareRecord>>,
    count: usize,
}

impl ShareRecords {
    /// Follows the program under test through a journal. Positions are indexes into `entries`.
    pub fn of_program(entries: &[Entry]) -> Self {
        super::history::ClientHistory::of(entries).into_shares()
    }

    /// The delivered records of each share partition, by offset.
    pub fn partitions(&self) -> &BTreeMap<SharePartition, BTreeMap<i64, ShareRecord>> {
        &self.partitions
    }

    /// Adds the next entry. Returns whether it delivered a new record, or accepted or rejected one.
    pub fn add(&mut self, position: usize, entry: &Entry) -> bool {
        let (mut is_progress, mut is_closed) =
            (false, matches!(entry.event, Event::Disconnected { .. }));
        if let Some(request) = entry.request().filter(|it| it.session_epoch.is_some()) {
            for partition in &request.partitions {
                let group = request.group.clone().unwrap_or_default();
                let key = (group, partition.topic.clone(), partition.partition);
                is_progress |= self.acknowledge(&key, position, request, partition);
                is_progress |= self.acquire(key, position, entry, partition);
            }
            is_closed = (request.session_epoch == Some(-1) && request.applied != Applied::No)
                || matches!(request.delivery, Delivery::ClientGone | Delivery::Closed);
        }
        self.close(entry.connection.filter(|_| is_closed));
        is_progress
    }

    /// A broker releases the records of a session that is closed or loses its connection.
    fn close(&mut self, connection: Option<u64>) {
        let all = self.partitions.values_mut().filter(|_| connection.is_some());
        let own = all.flat_map(BTreeMap::values_mut).filter(|it| it.connection == connection);
        own.for_each(ShareRecord::release);
    }

    /// Whether the group has delivered every record of a range, and is not done with it.
    pub(super) fn has_delivered(&self, part: Part<'_>, range: &Acquired) -> bool {
        let (topic, index) = part.id();
        self.partitions.get(&(part.group().to_owned(), topic, index)).is_some_and(|records| {
            range
                .offsets()
                .all(|offset| records.get(&offset).is_some_and(|record| !record.is_final))
        })
    }

    /// Forgets the records that are done with, or all if more than `limit` remain. Returns how many
    /// the client with this name holds.
    pub(super) fn prune(&mut self, limit: usize, client: &str) -> usize {
        self.partitions.retain(|_, _| self.count <= limit);
        self.partitions.values_mut().for_each(|it| it.retain(|_, record| !record.is_final));
        let all = || self.partitions.values().flat_map(BTreeMap::values);
        self.count = all().count();
        all().filter(|it| it.state == ShareState::Acquired && it.client == client).count()
    }

    fn acknowledge(
        &mut self,
        key: &SharePartition,
        position: usize,
        request: &Request,
        partition: &Partition,
    ) -> bool {
        let is_uncertain = request.applied == Applied::Unknown
            && partition.acknowledge_error.as_deref() != Some("INVALID_RECORD_STATE");
        let Some(records) = self.partitions.get_mut(key) else { return false };
        let mut is_progress = false;
        for range in
            partition.acknowledgements.iter().filter(|it| it.first_offset <= it.last_offset)
        {
            for (_, record) in records.range_mut(range.first_offset..=range.last_offset) {
                // A ShareFetch can end long after it has released a record to another member.
                let is_holder = record.member == request.member;
                let state = match range.kind {
                    _ if record.is_final => continue,
                    _ if !(partition.applied || is_uncertain && is_holder) => None,
                    AcknowledgeType::Accept => Some(ShareState::Accepted),
                    AcknowledgeType::Reject => Some(ShareState::Rejected),
                    AcknowledgeType::Gap => Some(ShareState::Gap),
                    _ => None,
                };
                let has_lost_lock =
                    partition.acknowledge_error.as_deref() == Some("INVALID_RECORD_STATE");
                let is_release = partition.applied && range.kind == AcknowledgeType::Release;
                if let Some(state) = state {
                    (record.state, record.is_final) = (state, partition.applied);
                    record.acknowledged_at = Some(position);
                    is_progress |= partition.applied;
                } else if is_holder && (is_release || has_lost_lock) {
                    record.release();
                    record.acknowledged_at = Some(position);
                }
            }
        }
        is_progress
    }

    fn acquire(
        &mut self,
        key: SharePartition,
        position: usize,
        entry: &Entry,
        partition: &Partition,
    ) -> bool {
        let Some(request) = entry.request().filter(|_| !partition.acquired.is_empty()) else {
            return false;
        };
        let limit = request.share_config.map(|it| it.delivery_count_limit);
        let (records, before) = (self.partitions.entry(key).or_default(), self.count);
        for range in &partition.acquired {
            for offset in range.offsets().take(MAX_RECORDS) {
                match records.get(&offset) {
                    Some(known) if known.is_final => continue,
                    Some(_) => {}
                    None if self.count == MAX_RECORDS => break,
                    None => self.count += 1,
                }
                let record = ShareRecord {
                    state: ShareState::Acquired,
                    delivery_count: range.delivery_count,
                    delivered_at: position,
                    acknowledged_at: None,
                    is_final: false,
                    is_last_delivery: limit.is_some_and(|limit| range.delivery_count >= limit),
                    member: request.member.clone(),
                    client: entry.client_name(),
                    connection: entry.connection,
                };
                records.insert(offset, record);
            }
        }
        self.count > before
    }
}

#[cfg(test)]
mod tests {
    use serde_json::{Value, json};

    use super::ShareState::*;
    use super::*;

    fn request(member: u64, partition: Value, fields: Value) -> Value {
        let mut entry = json!({"event": "request", "node": 1, "connection": member,
            "api": "ShareFetch", "applied": "yes", "group": "g", "member": member.to_string(),
            "session_epoch": 1, "share_config": {"delivery_count_limit": 2}, "partitions": [partition]});
        entry.as_object_mut().unwrap().extend(fields.as_object().unwrap().clone());
        entry
    }

    /// Acquires offsets 0 and 1.
    fn fetch(member: u64, delivery_count: i16) -> Value {
        let acquired = json!([{"last_offset": 1, "delivery_count": delivery_count}]);
        request(member, json!({"acquired": acquired}), json!({}))
    }

    /// Acknowledges every offset from 1 on.
    fn acknowledge(member: u64, kind: &str, applied: &str) -> Value {
        let ranges = json!([{"first_offset": 1, "last_offset": i64::MAX, "type": kind}]);
        let partition = json!({"acknowledgements": ranges, "applied": applied == "yes"});
        request(member, partition, json!({"applied": applied}))
    }

    fn states(entries: &[Value]) -> Vec<ShareState> {
        let entries: Vec<Entry> = serde_json::from_value(entries.into()).unwrap();
        let records = ShareRecords::of_program(&entries);
        records.partitions().values().flat_map(BTreeMap::values).map(|it| it.state).collect()
    }

    #[test]
    fn a_record_is_archived_when_its_last_delivery_ends_without_a_verdict() {
        let closed = json!({"event": "disconnected", "node": 1, "connection": 1, "reason": ""});
        let release = acknowledge(1, "release", "yes");
        assert_eq!(states(&[fetch(1, 1), release.clone()]), [Acquired, Available]);
        assert_eq!(states(&[fetch(1, 2), release]), [Acquired, Archived]);
        let reject = acknowledge(1, "reject", "yes");
        assert_eq!(states(&[fetch(1, 2), reject, closed]), [Archived, Rejected]);
    }

    #[test]
    fn an_uncertain_acceptance_counts_until_the_record_returns() {
        let accept = |applied| acknowledge(1, "accept", applied);
        assert_eq!(states(&[fetch(1, 1), accept("no")]), [Acquired, Acquired]);
        assert_eq!(states(&[fetch(1, 1), accept("unknown")]), [Acquired, Accepted]);
        assert_eq!(states(&[fetch(1, 1), accept("unknown"), fetch(2, 1)]), [Acquired, Acquired]);
    }

    #[test]
    fn a_release_that_ends_late_does_not_affect_the_next_holder() {
        let entries = [fetch(1, 1), fetch(2, 2), acknowledge(1, "release", "yes")];
        assert_eq!(states(&entries), [Acquired, Acquired]);
    }
}
