//! What a `read_committed` reader builds from a compacted log (INV-K5).
//!
//! The other compaction invariants judge each removal alone, and every step of a lost tombstone is
//! valid by them. This one has no exemption: it reads a replica's own batches as a consumer would,
//! and compares the result with that of the committed log, from which nothing was ever removed.

use std::collections::BTreeMap;

use bytes::Bytes;
use protocol::{NodeId, Offset, ProducerId};

use crate::invariants::{BatchEntry, TxnPart, Violation, violation};

/// The result of reading a log to its last stable offset.
struct Table<'a> {
    last_stable: Offset,
    /// The offset and value of each key that is not deleted.
    rows: BTreeMap<&'a Bytes, (Offset, &'a Bytes)>,
}

impl<'a> Table<'a> {
    /// Reads the records in `[start, end)`.
    fn read(log: &'a [BatchEntry], start: Offset, end: Offset) -> Self {
        let log = &log[..log.partition_point(|batch| batch.next <= end)];
        // In reverse, a transactional batch follows the marker that decides it.
        let mut outcomes: BTreeMap<ProducerId, bool> = BTreeMap::new();
        let (mut visible, mut last_stable) = (Vec::new(), end);
        for batch in log.iter().rev().take_while(|batch| batch.next > start) {
            match (batch.part, outcomes.get(&batch.producer.0)) {
                (TxnPart::Marker { commits }, _) => _ = outcomes.insert(batch.producer.0, commits),
                (TxnPart::Records, None) => last_stable = batch.base,
                (TxnPart::Records, Some(false)) => {}
                (TxnPart::Records, Some(true)) | (TxnPart::None, _) => visible.push(batch),
            }
        }
        let mut rows = BTreeMap::new();
        let records = visible.iter().rev().flat_map(|batch| &batch.records);
        for record in records.filter(|record| (start..last_stable).contains(&record.offset)) {
            match (&record.key, &record.value) {
                (Some(key), Some(value)) => _ = rows.insert(key, (record.offset, value)),
                (Some(key), None) => _ = rows.remove(key),
                (None, _) => {}
            }
        }
        Self { last_stable, rows }
    }

    fn describe(&self, key: &Bytes) -> String {
        self.rows.get(key).map_or("no value".into(), |(at, value)| format!("{value:?} at {at}"))
    }
}

/// Compares a replica's log with the committed log, between the offsets `start` and `end`.
pub(super) fn check(
    node: NodeId,
    log: &[BatchEntry],
    committed: &[BatchEntry],
    (start, end): (Offset, Offset),
) -> Option<Violation> {
    let (here, right) = (Table::read(log, start, end), Table::read(committed, start, end));
    let (found, expected) = if here.last_stable == right.last_stable {
        let mut keys = here.rows.keys().chain(right.rows.keys());
        let key = keys.find(|key| here.rows.get(*key) != right.rows.get(*key))?;
        (format!("{} for key {key:?}", here.describe(key)), right.describe(key))
    } else {
        (format!("last stable offset {}", here.last_stable), right.last_stable.to_string())
    };
    let what = format!(
        "as leader, broker {node} would give a read_committed consumer {found}, but the committed \
         log has {expected}"
    );
    Some(violation("K5", what))
}
