//! The partitions of a session or full request, in read order.
//!
//! The set is an arena-backed linked list with an index. Find, append, remove and rotation (S05)
//! cost at most one tree lookup, and iteration does not allocate.
//!
//! Invariant: the list and the index both contain exactly the occupied arena slots.

use super::context::TopicNames;
use super::{PartitionFetch, PartitionKey, TopicKey};
use protocol::types::Offset;
use std::collections::BTreeMap;
use std::sync::Arc;

const NONE: u32 = u32::MAX;

/// A handle to a partition in its set, valid until the session's next request changes the set.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub struct PartitionSlot(pub(super) u32);

/// The session's state for one partition.
#[derive(Clone, Debug)]
pub struct SessionPartition {
    /// The partition's identity in requests and responses.
    pub key: PartitionKey,
    /// The topic name, or `None` while the id is unresolved (S07). A resolved name is kept, so
    /// recreating the topic results in `INCONSISTENT_TOPIC_ID`.
    pub topic: Option<Arc<str>>,
    /// The latest fetch parameters.
    pub fetch: PartitionFetch,
    /// The high watermark last sent; -1 forces inclusion in the next response (S04).
    pub(super) sent_high_watermark: Offset,
    /// The log start offset last sent; -1 before the first response.
    pub(super) sent_log_start_offset: Offset,
}

impl SessionPartition {
    /// The high watermark in the last response that included the partition, or -1.
    pub fn sent_high_watermark(&self) -> Offset {
        self.sent_high_watermark
    }

    /// Resolves the topic id if it is still unknown (S07).
    pub(super) fn resolve(&mut self, names: &dyn TopicNames) {
        if self.topic.is_none()
            && let TopicKey::Id(id) = self.key.topic
        {
            self.topic = names.name_of(id);
        }
    }
}

#[derive(Clone, Debug)]
struct Node {
    partition: Option<SessionPartition>,
    /// Increases along the list.
    rank: u64,
    previous: u32,
    next: u32,
}

/// Partitions in read order.
#[derive(Clone, Debug)]
pub struct PartitionSet {
    nodes: Vec<Node>,
    free: Vec<u32>,
    index: BTreeMap<PartitionKey, u32>,
    head: u32,
    tail: u32,
    next_rank: u64,
}

impl Default for PartitionSet {
    fn default() -> Self {
        Self {
            nodes: Vec::new(),
            free: Vec::new(),
            index: BTreeMap::new(),
            head: NONE,
            tail: NONE,
            next_rank: 0,
        }
    }
}

impl PartitionSet {
    /// The number of partitions.
    pub fn len(&self) -> usize {
        self.index.len()
    }

    /// Whether the set is empty.
    pub fn is_empty(&self) -> bool {
        self.index.is_empty()
    }

    /// The slot of a partition.
    pub fn find(&self, key: &PartitionKey) -> Option<PartitionSlot> {
        self.index.get(key).copied().map(PartitionSlot)
    }

    /// The partition in `slot`, or `None` if it has been removed.
    pub fn get(&self, slot: PartitionSlot) -> Option<&SessionPartition> {
        self.nodes.get(slot.0 as usize)?.partition.as_ref()
    }

    pub(super) fn get_mut(&mut self, slot: PartitionSlot) -> Option<&mut SessionPartition> {
        self.nodes.get_mut(slot.0 as usize)?.partition.as_mut()
    }

    /// The first partition in read order.
    pub(super) fn first(&self) -> Option<(PartitionSlot, &SessionPartition)> {
        let slot = PartitionSlot(self.head);
        Some((slot, self.get(slot)?))
    }

    /// A key that sorts slots into read order.
    pub(super) fn rank(&self, slot: PartitionSlot) -> u64 {
        self.nodes[slot.0 as usize].rank
    }

    /// Appends a partition, or updates its parameters if it is already present (S06).
    pub(super) fn upsert(&mut self, key: PartitionKey, fetch: PartitionFetch) -> PartitionSlot {
        if let Some(slot) = self.find(&key)
            && let Some(known) = self.get_mut(slot)
        {
            // The reader has discarded any response to its request in the old epoch (T10).
            let old_epoch = known.fetch.current_leader_epoch;
            if old_epoch.get() >= 0 && fetch.current_leader_epoch > old_epoch {
                known.sent_high_watermark = Offset::NONE;
            }
            known.fetch = fetch;
            return slot;
        }
        let topic = match &key.topic {
            TopicKey::Name(name) => Some(name.clone()),
            TopicKey::Id(_) => None,
        };
        let partition = SessionPartition {
            key: key.clone(),
            topic,
            fetch,
            sent_high_watermark: Offset::NONE,
            sent_log_start_offset: Offset::NONE,
        };
        let node = Node { partition: Some(partition), rank: 0, previous: NONE, next: NONE };
        let index = match self.free.pop() {
            Some(index) => {
                self.nodes[index as usize] = node;
                index
            }
            None => {
                self.nodes.push(node);
                (self.nodes.len() - 1) as u32
            }
        };
        self.index.insert(key, index);
        self.link_last(index);
        PartitionSlot(index)
    }

    /// Removes a partition if it is present (S06).
    pub(super) fn remove(&mut self, key: &PartitionKey) -> Option<PartitionSlot> {
        let index = self.index.remove(key)?;
        self.unlink(index);
        self.nodes[index as usize].partition = None;
        self.free.push(index);
        Some(PartitionSlot(index))
    }

    /// Rotates a partition to the end of the read order (S05).
    pub(super) fn move_to_end(&mut self, slot: PartitionSlot) {
        if self.get(slot).is_some() && self.tail != slot.0 {
            self.unlink(slot.0);
            self.link_last(slot.0);
        }
    }

    /// Visits every partition mutably, in read order.
    pub(super) fn for_each_mut(
        &mut self,
        mut visit: impl FnMut(PartitionSlot, &mut SessionPartition),
    ) {
        let mut index = self.head;
        while index != NONE {
            let node = &mut self.nodes[index as usize];
            let next = node.next;
            if let Some(partition) = node.partition.as_mut() {
                visit(PartitionSlot(index), partition);
            }
            index = next;
        }
    }

    /// Iterates over the partitions in read order.
    pub fn iter(&self) -> impl Iterator<Item = &SessionPartition> {
        let mut index = self.head;
        std::iter::from_fn(move || {
            let node = self.nodes.get(index as usize)?;
            index = node.next;
            node.partition.as_ref()
        })
    }

    fn link_last(&mut self, index: u32) {
        let tail = self.tail;
        let node = &mut self.nodes[index as usize];
        node.previous = tail;
        node.next = NONE;
        node.rank = self.next_rank;
        self.next_rank += 1;
        match tail {
            NONE => self.head = index,
            tail => self.nodes[tail as usize].next = index,
        }
        self.tail = index;
    }

    fn unlink(&mut self, index: u32) {
        let Node { previous, next, .. } = self.nodes[index as usize];
        match previous {
            NONE => self.head = next,
            previous => self.nodes[previous as usize].next = next,
        }
        match next {
            NONE => self.tail = previous,
            next => self.nodes[next as usize].previous = previous,
        }
    }
}
