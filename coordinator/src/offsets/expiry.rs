//! Offset expiration (KIP-211) and cleanup after topic deletion.
//!
//! | Group | `offsets.retention.minutes` counts from |
//! |---|---|
//! | Classic, no protocol type | The commit |
//! | Classic, empty | When the group became empty, or the commit if that is unknown |
//! | Classic, stable, with decodable consumer subscriptions | The commit, for unsubscribed topics |
//! | Classic, otherwise | Offsets do not expire |
//! | Consumer | The commit, for unsubscribed topics |
//!
//! An offset with a pending transactional commit does not expire. An explicit expiry time
//! (OffsetCommit v2 to v4) overrides the retention. An empty group is deleted with its last offset.

use std::sync::Arc;

use super::{Committed, Offsets, tombstone};
use crate::classic::State;
use crate::group::{Group, GroupKind, Groups};
use crate::record::Record;
use crate::shard::{Context, Continuation, Topics};

/// Batch size limit for tombstones. Expiration never splits one group across batches.
const MAX_BATCH_RECORDS: usize = 500;

/// The start of an offset's retention period.
enum RetentionStart {
    Commit,
    At(i64),
    Never,
}

fn retention_start(group: &Group) -> RetentionStart {
    match &group.kind {
        GroupKind::Consumer(_) => RetentionStart::Commit,
        GroupKind::Share(_) => RetentionStart::Never,
        GroupKind::Classic(classic) if classic.protocol_type.is_none() => RetentionStart::Commit,
        GroupKind::Classic(classic) => match classic.state {
            State::Empty => {
                classic.state_since_ms.map_or(RetentionStart::Commit, RetentionStart::At)
            }
            State::Stable if classic.is_consumer() && classic.subscribed.is_some() => {
                RetentionStart::Commit
            }
            _ => RetentionStart::Never,
        },
    }
}

fn is_expired(offset: &Committed, since: &RetentionStart, now_ms: i64, retention_ms: i64) -> bool {
    let since_ms = match since {
        RetentionStart::Never => return false,
        RetentionStart::Commit => offset.commit_timestamp_ms,
        RetentionStart::At(ms) => *ms,
    };
    match offset.expire_timestamp_ms {
        Some(at) => now_ms >= at,
        None => now_ms.saturating_sub(since_ms) >= retention_ms,
    }
}

/// Writes tombstones for expired offsets and groups.
pub(crate) fn expire(groups: &Groups, offsets: &Offsets, context: &mut Context<'_>) {
    let mut batch = Vec::new();
    for (id, group) in groups {
        let records = expired_of_group(id, group, offsets, context);
        if batch.len() + records.len() > MAX_BATCH_RECORDS && !batch.is_empty() {
            context.output.write_then(std::mem::take(&mut batch), Continuation::Nothing);
        }
        batch.extend(records);
    }
    if !batch.is_empty() {
        context.output.write_then(batch, Continuation::Nothing);
    }
}

fn expired_of_group(
    id: &Arc<str>,
    group: &Group,
    offsets: &Offsets,
    context: &Context<'_>,
) -> Vec<Record> {
    let now_ms = context.now.wall_clock_ms;
    let retention = context.config.offsets_retention.as_millis();
    let retention_ms = i64::try_from(retention).unwrap_or(i64::MAX);
    let since = retention_start(group);
    let mut records = Vec::new();
    let mut all_expired = true;
    for (topic, partitions) in offsets.of_group(id).into_iter().flatten() {
        let is_subscribed = group.is_subscribed_to(topic);
        for (partition, offset) in partitions {
            let is_pending = offsets.pending.has(id, topic, *partition);
            if !is_subscribed && !is_pending && is_expired(offset, &since, now_ms, retention_ms) {
                records.push(tombstone(id, topic, *partition));
            } else {
                all_expired = false;
            }
        }
    }
    if all_expired && group.is_empty() && !offsets.pending.has_group(id) {
        records.extend(group.tombstones(id));
    }
    records
}

/// Writes tombstones for the offsets of deleted or recreated topics.
pub(crate) fn on_topics_changed(offsets: &mut Offsets, context: &mut Context<'_>) {
    let mut records = Vec::new();
    for (group, by_topic) in &offsets.by_group {
        for (topic, partitions) in by_topic {
            let now = context.topics.topic_id(topic);
            let Some(before) = offsets.seen_topics.get(topic) else { continue };
            if now.as_ref() == Some(before) {
                continue;
            }
            let stale = partitions
                .iter()
                .filter(|(_, offset)| offset.topic_id.is_zero() || offset.topic_id == *before);
            records.extend(stale.map(|(at, _)| tombstone(group, topic, *at)));
        }
    }
    for chunk in records.chunks(MAX_BATCH_RECORDS) {
        context.output.write_then(chunk.to_vec(), Continuation::Nothing);
    }
    refresh_seen_topics(offsets, context.topics);
}

/// Keeps tracking a deleted topic until its offsets are gone, so that a failed write is retried.
fn refresh_seen_topics(offsets: &mut Offsets, topics: &dyn Topics) {
    let deleted: Vec<_> = offsets
        .seen_topics
        .iter()
        .filter(|(name, id)| topics.topic_id(name) != Some(**id))
        .map(|(name, id)| (name.clone(), *id))
        .collect();
    offsets.record_seen_topics(topics);
    let has_offsets = |name: &str| offsets.by_group.values().any(|all| all.contains_key(name));
    let kept: Vec<_> = deleted.into_iter().filter(|(name, _)| has_offsets(name)).collect();
    for (name, id) in kept {
        offsets.seen_topics.entry(name).or_insert(id);
    }
}
