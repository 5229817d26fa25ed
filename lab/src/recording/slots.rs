//! Gives each partition a position in a recording, and reuses those of deleted partitions.
//!
//! Events and messages refer to a partition by its position. Freeing one therefore drops the
//! history up to the partition's last input, which is why the oldest are freed first.

use protocol::TopicPartition;

use super::partition::PartitionHistory;
use super::{PartitionIndex, Recorded, Recording, What};

/// This many existing partitions always have a position.
const MAX_PARTITIONS: usize = 20_000;
/// Further positions, so that a search for unused ones either frees many or is not needed.
const SPARE_SLOTS: usize = 2_000;
/// Leaves room for topics whose configuration is recorded before their partitions.
pub(super) const MAX_CONFIGS: usize = 2 * (MAX_PARTITIONS + SPARE_SLOTS);

#[derive(Debug, Default)]
pub(super) struct Slots {
    free: Vec<PartitionIndex>,
    /// The number of partitions to turn away before searching for unused positions again.
    backoff: usize,
    /// Whether the timeline says that partitions are missing.
    is_overflow_reported: bool,
}

impl Slots {
    /// Call this when a partition stops existing.
    pub(super) fn on_unused(&mut self) {
        self.backoff = 0;
    }
}

impl Recording {
    /// Returns `None` for a new partition while too many others exist.
    pub(crate) fn index_of(&mut self, name: &TopicPartition) -> Option<PartitionIndex> {
        let index = self.names.get(name).copied().or_else(|| self.add_partition(name))?;
        self.partitions[index].last_input_us = self.written_us;
        Some(index)
    }

    fn add_partition(&mut self, name: &TopicPartition) -> Option<PartitionIndex> {
        let history = PartitionHistory::new(name.clone());
        let index = if self.partitions.len() < MAX_PARTITIONS + SPARE_SLOTS {
            self.partitions.push(history);
            self.partitions.len() - 1
        } else {
            let index = self.slots.free.pop().or_else(|| self.free_oldest_unused())?;
            self.partitions[index] = history;
            index
        };
        self.names.insert(name.clone(), index);
        Some(index)
    }

    /// Frees the older half of the partitions that do not exist, and takes one of the positions.
    fn free_oldest_unused(&mut self) -> Option<PartitionIndex> {
        if let Some(left) = self.slots.backoff.checked_sub(1) {
            self.slots.backoff = left;
            return None;
        }
        let all = self.partitions.iter().enumerate();
        let unused = all.filter(|(_, partition)| partition.is_unused());
        let mut unused: Vec<_> = unused.map(|(index, it)| (it.last_input_us, index)).collect();
        if unused.len() < SPARE_SLOTS {
            self.slots.backoff = SPARE_SLOTS;
            self.report_overflow();
            return None;
        }
        unused.sort_unstable();
        unused.truncate(unused.len() / 2);
        let &(cutoff_us, _) = unused.last()?;
        let events = self.events.partition_point(|event| event.at_us <= cutoff_us);
        let messages = self.messages.partition_point(|message| message.sent_us <= cutoff_us);
        self.drop_history(cutoff_us, events, messages);
        for (_, index) in unused {
            let name = self.partitions[index].name.clone();
            self.names.remove(&name);
            self.partitions[index] = PartitionHistory::new(name);
            self.slots.free.push(index);
        }
        // The lowest position is reused first, because it sorts first.
        self.slots.free.sort_unstable_by(|a, b| b.cmp(a));
        let mut configs = std::mem::take(&mut self.configs);
        configs.retain(|topic, config| {
            let is_recent = config.last_change_us() >= cutoff_us;
            topic.is_empty() || is_recent || self.indexes_of(topic).next().is_some()
        });
        self.configs = configs;
        self.slots.free.pop()
    }

    fn report_overflow(&mut self) {
        if !std::mem::replace(&mut self.slots.is_overflow_reported, true) {
            let text = format!("Over {MAX_PARTITIONS} partitions exist; newer ones are not shown");
            let what = What::Action { text, failed: true };
            self.push(Recorded { at_us: self.written_us, partition: None, is_major: true, what });
        }
    }

    /// The positions of a topic's partitions.
    pub(crate) fn indexes_of(&self, topic: &str) -> impl Iterator<Item = PartitionIndex> {
        let names = TopicPartition::new(topic, i32::MIN)..=TopicPartition::new(topic, i32::MAX);
        self.names.range(names).map(|(_, index)| *index)
    }
}
