//! Drops repeated mentions of a group from requests that describe groups.
//!
//! Kafka describes a group once per mention. A description can be a million times larger than the
//! name, so only the first two mentions are kept here, which bounds a response at twice the state
//! that it describes. No client sends more.

use std::collections::BTreeMap;

use protocol::messages::{DescribeShareGroupOffsetsRequest, OffsetFetchRequest};
use protocol::{RequestBody, Uuid};

const MAX_MENTIONS: usize = 2;

/// Counts the mentions of each key.
struct Mentions<K>(BTreeMap<K, usize>);

impl<K: Ord> Mentions<K> {
    fn new() -> Self {
        Mentions(BTreeMap::new())
    }

    /// Records a mention and returns whether to keep it.
    fn keep(&mut self, key: K) -> bool {
        let count = self.0.entry(key).or_default();
        *count += 1;
        *count <= MAX_MENTIONS
    }
}

/// Removes the third and later mentions of a group, or of a partition within a group.
pub(super) fn drop_repeats(request: &mut RequestBody) {
    match request {
        RequestBody::DescribeGroups(request) => drop_repeated_ids(&mut request.groups),
        RequestBody::ConsumerGroupDescribe(request) => drop_repeated_ids(&mut request.group_ids),
        RequestBody::ShareGroupDescribe(request) => drop_repeated_ids(&mut request.group_ids),
        RequestBody::OffsetFetch(request) => drop_repeated_offsets(request),
        _ => {}
    }
}

fn drop_repeated_ids(ids: &mut Vec<String>) {
    let mut mentions = Mentions::new();
    ids.retain(|id| mentions.keep(id.clone()));
}

/// As for OffsetFetch. A topic whose partitions were all mentioned before is dropped with them.
pub(super) fn drop_repeated_share_offsets(request: &mut DescribeShareGroupOffsetsRequest) {
    let mut whole = Mentions::new();
    request.groups.retain(|group| group.topics.is_some() || whole.keep(group.group_id.clone()));

    let mut by_group = BTreeMap::new();
    for group in &mut request.groups {
        let Some(topics) = &mut group.topics else { continue };
        let by_topic: &mut BTreeMap<_, _> = by_group.entry(group.group_id.clone()).or_default();
        topics.retain_mut(|topic| {
            let mentions = by_topic.entry(topic.topic_name.clone()).or_insert_with(Mentions::new);
            let was_empty = topic.partitions.is_empty();
            topic.partitions.retain(|index| mentions.keep(*index));
            was_empty || !topic.partitions.is_empty()
        });
    }
}

fn drop_repeated_offsets(request: &mut OffsetFetchRequest) {
    // A null topic list selects all of the group's offsets.
    let mut whole = Mentions::new();
    request.groups.retain(|group| group.topics.is_some() || whole.keep(group.group_id.clone()));

    let mut mentions = Mentions::new();
    for topic in request.topics.iter_mut().flatten() {
        let key = ("", topic.name.as_str(), Uuid::ZERO);
        topic.partition_indexes.retain(|index| mentions.keep((*index, key)));
    }
    for group in &mut request.groups {
        for topic in group.topics.iter_mut().flatten() {
            let key = (group.group_id.as_str(), topic.name.as_str(), topic.topic_id);
            topic.partition_indexes.retain(|index| mentions.keep((*index, key)));
        }
    }
}
