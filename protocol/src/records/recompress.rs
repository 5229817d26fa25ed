//! Converts a batch to another codec in constant memory. The records stream from the decompressor
//! to the compressor, and the conversion stops as soon as the result exceeds the size limit.

use std::io::{self, BufRead, BufReader, Read, Write};

use bytes::Bytes;

use super::builder::BuildError;
use super::compression::{Codec, Decoder, ReadBuffer, compress_stream, decoding_error};
use super::header::{Attributes, BATCH_HEADER_BYTES, BatchHeader, Compression, LOG_OVERHEAD_BYTES};
use super::patch;
use super::validate::ClientBatchError;
use super::view::Batch;
use crate::LeaderEpoch;

/// Bytes of decompressed records in memory at a time.
const WINDOW_BYTES: usize = 64 * 1024;

/// Collects a batch and fails once it is larger than `max_bytes`.
struct LimitedOutput {
    bytes: Vec<u8>,
    /// The bytes written so far, including any that did not fit.
    size_bytes: usize,
    max_bytes: usize,
}

impl Write for LimitedOutput {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        self.size_bytes = self.size_bytes.saturating_add(bytes.len());
        if self.size_bytes > self.max_bytes {
            return Err(io::ErrorKind::FileTooLarge.into());
        }
        self.bytes.write(bytes)
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

/// Recompresses a validated batch whose records decompress to `records_bytes`.
pub(super) fn recompress(
    batch: &Batch,
    records_bytes: u64,
    codec: Codec,
    max_bytes: usize,
    buffer: &mut ReadBuffer,
) -> Result<Batch, ClientBatchError> {
    let max_bytes = max_bytes.min(i32::MAX as usize);
    let bytes = vec![0; BATCH_HEADER_BYTES];
    let mut output = LimitedOutput { size_bytes: bytes.len(), bytes, max_bytes };
    let mut write =
        |records: &mut dyn BufRead| compress_stream(codec, records, records_bytes, &mut output);
    let mut payload = batch.view().payload();
    let written = match batch.compression()? {
        Compression::None => write(&mut payload),
        source => {
            Decoder::new(source, payload, buffer.zstd_context(), usize::MAX).and_then(|decoder| {
                write(&mut BufReader::with_capacity(WINDOW_BYTES, decoder.take(records_bytes)))
            })
        }
    };
    let LimitedOutput { mut bytes, size_bytes, .. } = output;
    if size_bytes > max_bytes {
        return Err(ClientBatchError::TooLarge { size_bytes, max_bytes });
    }
    written.map_err(|error| {
        let error = decoding_error(codec.compression, max_bytes, &error);
        ClientBatchError::Recompress(BuildError::Compression(error))
    })?;
    let attributes = Attributes::default()
        .with_compression(codec.compression)
        .with_timestamp_type(batch.timestamp_type())
        .with_transactional(batch.is_transactional());
    let header = BatchHeader {
        length: (size_bytes - LOG_OVERHEAD_BYTES) as i32,
        partition_leader_epoch: LeaderEpoch::NONE.0,
        attributes,
        ..**batch
    };
    header.write(&mut bytes);
    patch::write_crc(&mut bytes);
    Ok(Batch::parse(&Bytes::from(bytes))?)
}
