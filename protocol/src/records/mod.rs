//! Record batches of format 2 (KIP-98): a 61-byte [`BatchHeader`] and optionally compressed
//! records.
//!
//! - [`BatchView`] and [`Batch`] validate the length and magic. The CRC is checked only by
//!   [`BatchView::check_crc`], so each caller decides whether to pay for it.
//! - [`BatchViews`] and [`Batches`] iterate over a buffer and stop at a partial batch.
//! - [`BatchView::records`] iterates over records, with bounded decompression.
//! - [`BatchView::walk`] visits all records in constant memory.
//! - [`validate_client_batch`] is the leader's validation of produced batches (P04).
//! - [`BatchBuilder`] builds batches, and [`patch`] modifies them in place.
//!
//! Every length is checked against the input, and no input causes a panic. Formats 0 and 1 are
//! rejected.

mod builder;
mod compression;
mod control;
mod error;
mod header;
pub mod patch;
mod recompress;
mod record;
mod validate;
mod varint;
mod view;
mod walk;
mod zstandard;

pub use builder::{BatchBuilder, BuildError, ProducerStamp};
pub use compression::{Codec, ReadBuffer};
pub use control::{ControlType, EndTransactionMarker, leader_change_batch};
pub use error::{BatchError, RecordProblem};
pub use header::{
    Attributes, BATCH_HEADER_BYTES, BYTES_TO_MAGIC, BatchHeader, Compression, LOG_OVERHEAD_BYTES,
    MAGIC, MIN_BATCH_LENGTH, NO_SEQUENCE, NO_TIMESTAMP, TimestampType, increment_sequence,
};
pub use record::{Header, Headers, Record, RecordIter};
pub use validate::{
    ClientBatchError, ProduceRules, RecordError, ValidatedBatch, validate_client_batch,
};
pub use view::{Batch, BatchView, BatchViews, Batches, first_batch, valid_bytes};
pub use walk::{ReadLimits, RecordFacts, WalkSummary};
