//! Paced fetches, which spread a burst of changed partitions over several small responses.
//!
//! A fetcher has one request in flight, so a response for thousands of partitions delays all the
//! others. A paced fetch takes on a limited number of the partitions that are new to its session or
//! have stopped being idle, and does not wait while any are left. Partitions that were already
//! active are always read, so sustained load is not limited.
//!
//! Kafka's protocol has no such option. Highwater's fetchers request it with a tagged field, and no
//! other fetch is affected.

use std::collections::{BTreeMap, BTreeSet};

use protocol::UnknownTaggedField;
use protocol::messages::FetchRequest;

use super::partitions::PartitionSlot;

/// Far above the tags that Kafka assigns.
const TAG: u32 = 0x4857;

/// The most partitions that become active in one read of a paced fetch.
pub const PACED_PARTITIONS: usize = 128;

/// Marks a request as paced.
pub fn request_pacing(request: &mut FetchRequest) {
    request.unknown_tagged_fields.push(UnknownTaggedField { tag: TAG, data: Default::default() });
}

/// Whether a request is paced.
pub fn is_paced(request: &FetchRequest) -> bool {
    request.unknown_tagged_fields.iter().any(|field| field.tag == TAG)
}

/// The partitions that are waiting to become active.
#[derive(Debug, Default)]
pub(super) struct Waiting {
    /// Keyed by rank in the read order. The value is the first part of the key in `by_wakes`.
    by_rank: BTreeMap<(u64, PartitionSlot), u64>,
    by_wakes: BTreeSet<(u64, u64, PartitionSlot)>,
    /// How often each partition of the session has stopped being idle.
    wakes: BTreeMap<PartitionSlot, u64>,
}

impl Waiting {
    /// Adds a partition that is new to the session.
    pub(super) fn add(&mut self, rank: u64, slot: PartitionSlot) {
        self.insert(0, rank, slot);
    }

    /// Adds a partition that has stopped being idle.
    pub(super) fn wake(&mut self, rank: u64, slot: PartitionSlot) {
        let wakes = *self.wakes.entry(slot).and_modify(|wakes| *wakes += 1).or_insert(1);
        self.insert(wakes, rank, slot);
    }

    fn insert(&mut self, wakes: u64, rank: u64, slot: PartitionSlot) {
        if let Some(earlier) = self.by_rank.insert((rank, slot), wakes) {
            self.by_wakes.remove(&(earlier, rank, slot));
        }
        self.by_wakes.insert((wakes, rank, slot));
    }

    /// Forgets the history of a partition that has left the session.
    pub(super) fn forget(&mut self, slot: PartitionSlot) {
        self.wakes.remove(&slot);
    }

    pub(super) fn is_empty(&self) -> bool {
        self.by_rank.is_empty()
    }

    /// Removes the partitions for one read. A paced one takes half from the front of the read order,
    /// which has gone longest without records (S05). The other half are those that wake most often,
    /// so that a busy partition does not queue behind the burst.
    pub(super) fn take(&mut self, is_paced: bool) -> impl Iterator<Item = PartitionSlot> {
        let count = if is_paced { PACED_PARTITIONS } else { usize::MAX };
        (0..count).map_while(|at| {
            if at % 2 == 0 {
                let ((rank, slot), wakes) = self.by_rank.pop_first()?;
                self.by_wakes.remove(&(wakes, rank, slot));
                Some(slot)
            } else {
                let (_, rank, slot) = self.by_wakes.pop_last()?;
                self.by_rank.remove(&(rank, slot));
                Some(slot)
            }
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_busy_partition_in_the_middle_of_the_read_order_is_not_postponed() {
        let (mut waiting, busy) = (Waiting::default(), PartitionSlot(500));
        waiting.wake(0, busy);
        assert_eq!(waiting.take(true).collect::<Vec<_>>(), [busy]);
        for index in 0..1000 {
            waiting.wake(index as u64, PartitionSlot(index));
        }
        let mut taken: Vec<PartitionSlot> = waiting.take(true).collect();
        assert_eq!(taken.len(), PACED_PARTITIONS);
        assert!(taken.contains(&busy) && taken.contains(&PartitionSlot(0)));
        taken.extend(waiting.take(false));
        taken.sort_unstable();
        assert_eq!(taken, (0..1000).map(PartitionSlot).collect::<Vec<_>>());
    }
}
