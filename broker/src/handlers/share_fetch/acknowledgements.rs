//! Extracts and validates the acknowledgements of a request.

use std::collections::BTreeMap;

use protocol::Offset;
use protocol::messages::{ShareAcknowledgeRequest, ShareFetchRequest};
use replication::fetch_session::SharePartitionId;
use replication::share_partition::AcknowledgementBatch;

/// The acknowledge types are gap (0), accept, release, reject and renew.
const REJECT: i8 = 3;
const RENEW: i8 = 4;

/// The batches of each partition. If a request repeats a partition, Kafka applies only the last entry
/// and reports success for all. Here the entries are joined, so that none is dropped.
pub(super) type Acknowledgements = BTreeMap<SharePartitionId, Vec<AcknowledgementBatch>>;

/// The two requests have separate types with the same fields.
macro_rules! take_acknowledgements {
    ($request:expr) => {{
        let mut taken = Acknowledgements::new();
        for topic in &mut $request.topics {
            for partition in &mut topic.partitions {
                let batches = partition.acknowledgement_batches.drain(..);
                let batches = batches.map(|batch| AcknowledgementBatch {
                    first_offset: Offset(batch.first_offset),
                    last_offset: Offset(batch.last_offset),
                    types: batch.acknowledge_types,
                });
                taken
                    .entry((topic.topic_id, partition.partition_index))
                    .or_default()
                    .extend(batches);
            }
        }
        taken
    }};
}

/// Empty unless the request has a batch, because a fetch also lists partitions only to read them.
pub(super) fn of_fetch(request: &mut ShareFetchRequest) -> Acknowledgements {
    let taken = take_acknowledgements!(request);
    if taken.values().all(Vec::is_empty) { Acknowledgements::new() } else { taken }
}

pub(super) fn of_acknowledge(request: &mut ShareAcknowledgeRequest) -> Acknowledgements {
    take_acknowledgements!(request)
}

/// Whether the batches ascend, and each has one known type for all its offsets or one for each.
///
/// As in Kafka, a batch may start at the last offset of the previous one. The share partition rejects
/// that, because the offset is no longer acquired.
pub(super) fn is_well_formed(batches: &[AcknowledgementBatch], is_renewal: bool) -> bool {
    let known = 0..=if is_renewal { RENEW } else { REJECT };
    let mut previous_last = Offset::NONE;
    batches.iter().all(|AcknowledgementBatch { first_offset, last_offset, types }| {
        let is_ordered = previous_last <= *first_offset && first_offset <= last_offset;
        previous_last = *last_offset;
        let span = last_offset.get().abs_diff(first_offset.get());
        is_ordered
            && (types.len() == 1 || (types.len() as u64).checked_sub(1) == Some(span))
            && types.iter().all(|one| known.contains(one))
    })
}
