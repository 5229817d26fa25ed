//! Merges state batches.
//!
//! Where batches overlap, the one furthest along in delivery wins. The result therefore does not
//! depend on the order of the writes, and a write that is applied late or twice does no harm.

use std::collections::BTreeMap;

use protocol::Offset;

use super::StateBatch;

const ACKNOWLEDGED: i8 = 2;
const ARCHIVED: i8 = 4;

/// Orders overlapping batches. Kafka compares only the count and the state, which lets a late
/// write with a higher count reopen an acknowledged record.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
struct Progress {
    is_complete: bool,
    delivery_count: i16,
    delivery_state: i8,
}

impl Progress {
    fn of(batch: &StateBatch) -> Self {
        let StateBatch { delivery_count, delivery_state, .. } = *batch;
        let is_complete = matches!(delivery_state, ACKNOWLEDGED | ARCHIVED);
        Self { is_complete, delivery_count, delivery_state }
    }
}

/// Returns sorted, disjoint and maximal batches that cover the given ones from `start_offset` on.
/// The work depends on the number of batches, not on their width.
pub(super) fn merge<'a>(
    batches: impl IntoIterator<Item = &'a StateBatch>,
    start_offset: Offset,
) -> Vec<StateBatch> {
    // Bounds are unsigned, so that the exclusive end of a batch cannot overflow.
    let mut bounds: Vec<(u64, bool, Progress)> = Vec::new();
    for batch in batches {
        let first = batch.first_offset.max(start_offset).max(Offset::ZERO);
        if first <= batch.last_offset {
            bounds.push((first.get().unsigned_abs(), true, Progress::of(batch)));
            bounds.push((batch.last_offset.get().unsigned_abs() + 1, false, Progress::of(batch)));
        }
    }
    bounds.sort_unstable_by_key(|(position, ..)| *position);
    let mut merged: Vec<StateBatch> = Vec::new();
    let mut open: BTreeMap<Progress, usize> = BTreeMap::new();
    let mut previous = 0;
    for (position, opens, progress) in bounds {
        if let Some((winner, _)) = open.last_key_value().filter(|_| position > previous) {
            extend(&mut merged, Offset(previous as i64), Offset((position - 1) as i64), *winner);
        }
        previous = position;
        let count = open.entry(progress).or_default();
        *count = if opens { *count + 1 } else { *count - 1 };
        if *count == 0 {
            open.remove(&progress);
        }
    }
    merged
}

/// The number of acknowledged and archived offsets in merged batches.
pub(super) fn complete_count(batches: &[StateBatch]) -> i32 {
    let complete = batches.iter().filter(|batch| Progress::of(batch).is_complete);
    let lengths = complete.map(|batch| batch.last_offset.distance_from(batch.first_offset));
    let count =
        lengths.fold(0, |count: i64, length| count.saturating_add(length).saturating_add(1));
    i32::try_from(count).unwrap_or(i32::MAX)
}

/// Appends a range, joining it to the last batch if it continues that one.
fn extend(merged: &mut Vec<StateBatch>, first: Offset, last: Offset, progress: Progress) {
    match merged.last_mut() {
        Some(batch) if batch.last_offset.next() == first && Progress::of(batch) == progress => {
            batch.last_offset = last;
        }
        _ => merged.push(StateBatch {
            first_offset: first,
            last_offset: last,
            delivery_state: progress.delivery_state,
            delivery_count: progress.delivery_count,
        }),
    }
}
