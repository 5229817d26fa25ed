//! Record batches in every codec. A batch that passes produce validation must be readable, and must
//! hold the same records after recompression.

use bytes::Bytes;
use protocol::records::{
    BATCH_HEADER_BYTES, BatchView, BatchViews, Compression, EndTransactionMarker,
    LOG_OVERHEAD_BYTES, ProduceRules, ReadBuffer, ReadLimits, validate_client_batch,
};
use protocol::{LeaderEpoch, Offset};

/// Keeps each run short.
const LIMIT_BYTES: usize = 64 * 1024;
const CODECS: [Compression; 5] = [
    Compression::None,
    Compression::Gzip,
    Compression::Snappy,
    Compression::Lz4,
    Compression::Zstd,
];

pub(crate) fn run(input: &[u8]) {
    let buffer = &mut ReadBuffer::new();
    for batch in BatchViews::new(input).flatten() {
        for record in batch.records(buffer, LIMIT_BYTES).into_iter().flatten().flatten() {
            let _ = EndTransactionMarker::parse(&record);
        }
    }
    if input.len() < BATCH_HEADER_BYTES {
        return;
    }
    let sent = with_valid_framing(input);
    let rules = ProduceRules {
        timestamp_after_max_ms: i64::MAX,
        limits: ReadLimits { batch_bytes: LIMIT_BYTES, record_bytes: LIMIT_BYTES },
        // The base offset is overwritten, so its first byte is free to choose the topic's codec.
        compression: Some(CODECS[usize::from(input[0]) % CODECS.len()].into()),
        ..ProduceRules::default()
    };
    if let Ok(validated) = validate_client_batch(&sent, &rules, buffer) {
        let stored = validated.into_bytes(Offset::ZERO, LeaderEpoch::NONE);
        assert_eq!(contents(&stored), contents(&sent));
    }
}

/// Corrects the base offset, length and checksum, which mutations would rarely get right.
fn with_valid_framing(input: &[u8]) -> Bytes {
    let mut batch = input.to_vec();
    batch[..8].fill(0);
    batch[8..12].copy_from_slice(&((input.len() - LOG_OVERHEAD_BYTES) as u32).to_be_bytes());
    let crc = crc32c::crc32c(&batch[21..]);
    batch[17..21].copy_from_slice(&crc.to_be_bytes());
    batch.into()
}

fn contents(bytes: &[u8]) -> Vec<String> {
    let batch = BatchView::parse(bytes).expect("a whole batch");
    batch.check_crc().expect("a valid checksum");
    let mut buffer = ReadBuffer::new();
    let records = batch.records(&mut buffer, LIMIT_BYTES).expect("a valid batch decompresses");
    let described = records.map(|record| {
        let record = record.expect("a valid batch has valid records");
        format!("{:?}", (record.offset, record.key, record.value, record.headers))
    });
    described.collect()
}

pub(crate) fn seeds() -> Vec<Vec<u8>> {
    crate::golden("batches.jsonl").into_iter().map(|(_, bytes)| bytes).collect()
}
