//! Builds record batches and decodes fetched ones.

use anyhow::{Context, Result, ensure};
use bytes::Bytes;
use protocol::Offset;
use protocol::messages::fetch_response::PartitionData;
use protocol::records::{BatchBuilder, ReadBuffer, ReadLimits};

use crate::{Aborted, error_name, intact_batches};

/// A decoded record.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct ReadRecord {
    /// Offset in the partition.
    pub offset: i64,
    /// The key, if any.
    pub key: Option<Vec<u8>>,
    /// The value; `None` for a tombstone.
    pub value: Option<Vec<u8>>,
}

/// Decodes a fetched partition as a consumer would, skipping records below `from`, control batches
/// and the aborted transactions that the response lists. Returns the records and the next offset.
///
/// # Errors
/// Fails if the partition has an error code or a batch is corrupt.
pub fn read_records(data: &PartitionData, from: i64) -> Result<(Vec<ReadRecord>, i64)> {
    ensure!(data.error_code == 0, "fetch failed: error {}", error_name(data.error_code));
    let bytes = data.records.clone().unwrap_or_default().read()?;
    let mut aborted = Aborted::new(data.aborted_transactions.clone());
    let mut records = Vec::new();
    let next = read_committed_batches(bytes, from, &mut aborted, &mut records)?;
    Ok((records, next))
}

/// Decodes the data records at or after offset `from` into `records`. Returns the offset after the
/// last batch.
pub fn read_batches(bytes: Bytes, from: i64, records: &mut Vec<ReadRecord>) -> Result<i64> {
    read_committed_batches(bytes, from, &mut Aborted::new(None), records)
}

/// Like [`read_batches`], but skips aborted transactions.
fn read_committed_batches(
    bytes: Bytes,
    from: i64,
    aborted: &mut Aborted,
    records: &mut Vec<ReadRecord>,
) -> Result<i64> {
    let mut next = from;
    let mut buffer = ReadBuffer::default();
    let (batches, damage) = intact_batches(&bytes, from);
    if let Some(damage) = damage.filter(|damage| !damage.is_incomplete) {
        return Err(damage.into());
    }
    for view in batches {
        let header = view.header();
        if !aborted.covers(&view) && !view.is_control() {
            for record in view.records(&mut buffer, ReadLimits::default().batch_bytes)? {
                let record = record?;
                if record.offset.get() >= from {
                    records.push(ReadRecord {
                        offset: record.offset.get(),
                        key: record.key.map(<[u8]>::to_vec),
                        value: record.value.map(<[u8]>::to_vec),
                    });
                }
            }
        }
        next = header.last_offset().get() + 1;
    }
    Ok(next)
}

/// Builds a batch with one record per value, timestamped with the system clock.
pub fn batch_of(values: &[&[u8]]) -> Result<Bytes> {
    let now = std::time::SystemTime::now().duration_since(std::time::UNIX_EPOCH)?;
    let mut builder = BatchBuilder::new(Offset::ZERO);
    for value in values {
        builder.append(now.as_millis() as i64, None, Some(value), [])?;
    }
    Ok(builder.build()?)
}

/// Reads a partition from `offset` to the high watermark. `fetch` fetches at an offset.
///
/// # Errors
/// A fetch fails, or returns nothing below the high watermark.
pub fn read_to_high_watermark(
    topic: &str,
    partition: i32,
    mut offset: i64,
    mut fetch: impl FnMut(i64) -> Result<PartitionData>,
) -> Result<Vec<ReadRecord>> {
    let mut records = Vec::new();
    loop {
        let data = fetch(offset)?;
        let (fetched, next) = read_records(&data, offset)
            .with_context(|| format!("cannot read {topic}-{partition} at offset {offset}"))?;
        records.extend(fetched);
        if next >= data.high_watermark {
            return Ok(records);
        }
        ensure!(
            next > offset,
            "empty fetch of {topic}-{partition} at offset {next}, below high watermark {}",
            data.high_watermark
        );
        offset = next;
    }
}
