//! Paced fetches, which spread a burst of changed partitions over several small responses.
//!
//! A fetcher has one request in flight, so a response for thousands of partitions delays all the
//! others. A paced fetch takes on a limited number of the partitions that are new to its session or
//! have stopped being idle, and does not wait while any are left. Partitions that were already
//! active are always read, so sustained load is not limited.
//!
//! Kafka's protocol has no such option. Highwater's fetchers request it with a tagged field, and no
//! other fetch is affected.

use std::collections::BTreeSet;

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

/// The partitions that are waiting to become active, with their ranks in the read order.
#[derive(Debug, Default)]
pub(super) struct Waiting(BTreeSet<(u64, PartitionSlot)>);

impl Waiting {
    pub(super) fn add(&mut self, rank: u64, slot: PartitionSlot) {
        self.0.insert((rank, slot));
    }

    pub(super) fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// Removes the partitions for one read. A paced one takes from both ends of the read order: the
    /// front has gone longest without records, and the back has the busy partitions (S05), which
    /// must not queue behind the burst.
    pub(super) fn take(&mut self, is_paced: bool) -> impl Iterator<Item = PartitionSlot> {
        let count = if is_paced { PACED_PARTITIONS } else { usize::MAX };
        (0..count).map_while(|at| {
            let next = if at % 2 == 0 { self.0.pop_first() } else { self.0.pop_last() };
            next.map(|(_, slot)| slot)
        })
    }
}
