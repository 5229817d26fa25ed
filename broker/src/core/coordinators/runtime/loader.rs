//! Decodes the record batches of a coordinator's partition for replay.

use bytes::Bytes;
use protocol::records::{BatchViews, EndTransactionMarker, ReadBuffer};
use protocol::{Offset, ProducerId};

/// Maximum decompressed size of one batch.
const BATCH_LIMIT_BYTES: usize = 256 << 20;

/// One entry of a coordinator's log.
pub(crate) enum LogEntry {
    Record {
        offset: Offset,
        timestamp_ms: i64,
        key: Bytes,
        value: Option<Bytes>,
        /// The producer, if the record was written in a transaction.
        transaction: Option<ProducerId>,
    },
    Marker {
        offset: Offset,
        producer: ProducerId,
        commit: bool,
    },
}

/// Passes the entries at or above `from` to `apply`. Returns the next offset to read, or `None` if
/// `bytes` holds no batch.
pub(super) fn replay(
    bytes: &Bytes,
    from: Offset,
    include_markers: bool,
    apply: &mut dyn FnMut(LogEntry) -> Result<(), String>,
) -> Result<Option<Offset>, String> {
    let mut next = None;
    let mut buffer = ReadBuffer::default();
    for batch in BatchViews::new(bytes) {
        let batch = batch.map_err(|error| error.to_string())?;
        batch.check_crc().map_err(|error| error.to_string())?;
        next = Some(batch.last_offset().next());
        if batch.is_control() && !include_markers {
            continue;
        }
        let producer = batch.producer_id();
        let records = batch.records(&mut buffer, BATCH_LIMIT_BYTES);
        for record in records.map_err(|error| error.to_string())? {
            let record = record.map_err(|error| error.to_string())?;
            let offset = record.offset;
            if offset < from {
                continue;
            }
            let entry = if batch.is_control() {
                let marker = EndTransactionMarker::parse(&record).map_err(|e| e.to_string())?;
                let Some(marker) = marker else { continue };
                LogEntry::Marker { offset, producer, commit: marker.commit }
            } else {
                let Some(key) = record.key.map(Bytes::copy_from_slice) else {
                    return Err(format!("the record at offset {offset} has no key"));
                };
                LogEntry::Record {
                    offset,
                    timestamp_ms: record.timestamp,
                    key,
                    value: record.value.map(Bytes::copy_from_slice),
                    transaction: batch.is_transactional().then_some(producer),
                }
            };
            apply(entry).map_err(|error| format!("invalid record at offset {offset}: {error}"))?;
        }
    }
    Ok(next)
}
