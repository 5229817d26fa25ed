//! A consumer group's persisted state and derived indexes. Apart from soft state, it changes only
//! through record replay.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use protocol::Uuid;

use super::member::Member;
use crate::assignor::Partitions;

/// The initial group epoch and assignment epoch.
pub(crate) const FIRST_EPOCH: i32 = 1;

/// The result of resolving a regular expression.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub(super) struct ResolvedRegex {
    /// The matching topic names.
    pub topics: BTreeSet<String>,
    /// The cluster metadata version at resolution.
    pub version: i64,
    /// The Unix time of resolution.
    pub timestamp_ms: i64,
}

/// A consumer group.
#[derive(Clone, PartialEq, Debug)]
pub(crate) struct ConsumerGroup {
    /// Incremented whenever the target assignment must be recomputed.
    pub(super) epoch: i32,
    /// A hash of the subscribed topics as they were at that epoch.
    pub(super) metadata_hash: i64,
    /// The epoch that the target assignment was computed for.
    pub(super) assignment_epoch: i32,
    /// The Unix time of the last assignment. Zero allows immediate recomputation.
    pub(super) assignment_timestamp_ms: i64,
    /// The target assignment, by member.
    pub(super) target: BTreeMap<Arc<str>, Partitions>,
    /// Every regular expression that was resolved.
    pub(super) regexes: BTreeMap<String, ResolvedRegex>,
    /// Whether the log holds a legacy `ConsumerGroupPartitionMetadata` record that needs a
    /// tombstone.
    pub(super) has_partition_metadata: bool,
    members: BTreeMap<Arc<str>, Member>,
    static_members: BTreeMap<String, Arc<str>>,
    /// The current owner of each partition.
    owners: BTreeMap<(Uuid, i32), Arc<str>>,
    counts: Counts,
    /// Soft state: the metadata version and group epoch of the last hash check.
    pub(super) checked: Option<(u64, i32)>,
}

/// Member counts by subscription, assignor and protocol.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
struct Counts {
    topics: BTreeMap<String, usize>,
    regexes: BTreeMap<String, usize>,
    assignors: BTreeMap<String, usize>,
    classic: usize,
    classic_protocols: BTreeMap<String, usize>,
}

impl Default for ConsumerGroup {
    fn default() -> ConsumerGroup {
        ConsumerGroup {
            epoch: FIRST_EPOCH,
            metadata_hash: 0,
            assignment_epoch: FIRST_EPOCH,
            assignment_timestamp_ms: 0,
            target: BTreeMap::new(),
            regexes: BTreeMap::new(),
            has_partition_metadata: false,
            members: BTreeMap::new(),
            static_members: BTreeMap::new(),
            owners: BTreeMap::new(),
            counts: Counts::default(),
            checked: None,
        }
    }
}

fn add<'a>(counts: &mut BTreeMap<String, usize>, names: impl IntoIterator<Item = &'a String>) {
    for name in names {
        *counts.entry(name.clone()).or_default() += 1;
    }
}

fn subtract<'a>(counts: &mut BTreeMap<String, usize>, names: impl IntoIterator<Item = &'a String>) {
    for name in names {
        if let Some(count) = counts.get_mut(name) {
            *count -= 1;
            if *count == 0 {
                counts.remove(name);
            }
        }
    }
}

impl Counts {
    fn add(&mut self, member: &Member) {
        add(&mut self.topics, &member.topics);
        add(&mut self.regexes, Some(&member.regex).filter(|regex| !regex.is_empty()));
        add(&mut self.assignors, &member.server_assignor);
        self.classic += usize::from(member.is_classic());
        let protocols = member.classic.iter().flat_map(|classic| &classic.supported_protocols);
        add(&mut self.classic_protocols, protocols.map(|protocol| &protocol.name));
    }

    fn subtract(&mut self, member: &Member) {
        subtract(&mut self.topics, &member.topics);
        subtract(&mut self.regexes, Some(&member.regex).filter(|regex| !regex.is_empty()));
        subtract(&mut self.assignors, &member.server_assignor);
        self.classic -= usize::from(member.is_classic());
        let protocols = member.classic.iter().flat_map(|classic| &classic.supported_protocols);
        subtract(&mut self.classic_protocols, protocols.map(|protocol| &protocol.name));
    }
}

impl ConsumerGroup {
    /// The members by id.
    pub(crate) fn members(&self) -> &BTreeMap<Arc<str>, Member> {
        &self.members
    }

    /// The member with this id.
    pub(super) fn member(&self, id: &str) -> Option<&Member> {
        self.members.get(id)
    }

    /// Gives a member the soft state of `from`.
    pub(super) fn set_acknowledgement(&mut self, id: &str, from: Member) {
        if let Some(member) = self.members.get_mut(id) {
            (member.unacknowledged, member.reported) = (from.unacknowledged, from.reported);
        }
    }

    /// Discards what the members have acknowledged, which the log does not hold.
    pub(super) fn forget_acknowledgements(&mut self) {
        for member in self.members.values_mut() {
            (member.unacknowledged, member.reported) = (true, None);
        }
    }

    /// The member with this instance id, and its member id.
    pub(super) fn static_member(&self, instance_id: &str) -> Option<(&Arc<str>, &Member)> {
        let id = self.static_members.get(instance_id)?;
        self.members.get_key_value(id)
    }

    /// Inserts or replaces a member and updates the indexes.
    pub(super) fn put_member(&mut self, id: &str, member: Member) {
        let id = self.unindex_member(id).unwrap_or_else(|| Arc::from(id));
        self.counts.add(&member);
        if let Some(instance_id) = &member.instance_id {
            self.static_members.insert(instance_id.clone(), id.clone());
        }
        for partition in member.holds() {
            self.owners.insert(partition, id.clone());
        }
        self.members.insert(id, member);
    }

    /// Removes a member and updates the indexes.
    pub(super) fn remove_member(&mut self, id: &str) {
        self.unindex_member(id);
    }

    fn unindex_member(&mut self, id: &str) -> Option<Arc<str>> {
        let (id, member) = self.members.remove_entry(id)?;
        self.counts.subtract(&member);
        if let Some(instance_id) = &member.instance_id
            && self.static_members.get(instance_id) == Some(&id)
        {
            self.static_members.remove(instance_id);
        }
        for partition in member.holds() {
            if self.owners.get(&partition) == Some(&id) {
                self.owners.remove(&partition);
            }
        }
        Some(id)
    }

    /// The partition's current owner.
    pub(super) fn owner(&self, topic: Uuid, partition: i32) -> Option<&Arc<str>> {
        self.owners.get(&(topic, partition))
    }

    /// The member's target assignment. A static member with a new id inherits its predecessor's.
    pub(super) fn target_of(&self, id: &str, instance_id: Option<&str>) -> Partitions {
        let own = self.target.get(id);
        let replaced = instance_id
            .and_then(|instance_id| self.static_members.get(instance_id))
            .and_then(|id| self.target.get(id));
        own.or(replaced).cloned().unwrap_or_default()
    }

    /// The number of members subscribed to this regular expression.
    pub(super) fn regex_subscribers(&self, regex: &str) -> usize {
        self.counts.regexes.get(regex).copied().unwrap_or(0)
    }

    /// The regular expressions that members subscribe with.
    pub(super) fn subscribed_regexes(&self) -> impl Iterator<Item = &String> {
        self.counts.regexes.keys()
    }

    /// The latest resolution. All regular expressions are resolved together, so any entry has its
    /// time and metadata version.
    pub(super) fn last_resolution(&self) -> Option<&ResolvedRegex> {
        self.regexes.values().next()
    }

    /// The number of members requesting each assignor.
    pub(super) fn assignor_counts(&self) -> &BTreeMap<String, usize> {
        &self.counts.assignors
    }

    /// The number of classic members.
    pub(super) fn classic_members(&self) -> usize {
        self.counts.classic
    }

    /// Whether one of these protocols is supported by every classic member.
    pub(super) fn supports_one_of(&self, protocols: impl IntoIterator<Item: AsRef<str>>) -> bool {
        protocols.into_iter().any(|name| {
            self.counts.classic_protocols.get(name.as_ref()).copied().unwrap_or(0)
                == self.counts.classic
        })
    }

    /// The topics that members subscribe to, by name or by a resolved regular expression.
    pub(super) fn subscribed_topics(&self) -> BTreeSet<String> {
        let by_regex = self
            .regexes
            .iter()
            .filter(|(regex, _)| self.counts.regexes.contains_key(*regex))
            .flat_map(|(_, resolved)| &resolved.topics);
        self.counts.topics.keys().chain(by_regex).cloned().collect()
    }

    /// Whether a member subscribes to the topic.
    pub(crate) fn is_subscribed_to(&self, topic: &str) -> bool {
        self.counts.topics.contains_key(topic)
            || self.regexes.iter().any(|(regex, resolved)| {
                self.counts.regexes.contains_key(regex) && resolved.topics.contains(topic)
            })
    }

    /// Whether the group has no members.
    pub(crate) fn is_empty(&self) -> bool {
        self.members.is_empty()
    }

    /// `Empty`, `Assigning`, `Reconciling` or `Stable`.
    pub(crate) fn state_name(&self) -> &'static str {
        if self.members.is_empty() {
            "Empty"
        } else if self.epoch > self.assignment_epoch {
            "Assigning"
        } else if self.members.values().all(|member| member.is_reconciled_to(self.assignment_epoch))
        {
            "Stable"
        } else {
            "Reconciling"
        }
    }
}
