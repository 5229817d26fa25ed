//! Compression codecs. Allocation follows the actual output, never a declared size.
//!
//! Snappy has two framings: one raw block, or the snappy-java stream that Kafka's clients write (a
//! 16-byte header, then blocks with a 4-byte length). LZ4 frames must have independent blocks, as
//! in Kafka.

use std::io::{self, BufRead, Read, Write};

use flate2::bufread::GzDecoder;
use flate2::write::GzEncoder;

use super::error::BatchError;
use super::header::Compression;
use super::zstandard;

/// The start of snappy-java's stream framing.
const XERIAL_MAGIC: [u8; 8] = [0x82, b'S', b'N', b'A', b'P', b'P', b'Y', 0];
/// The magic, then a version and the lowest compatible version, 4 bytes each.
const XERIAL_HEADER_BYTES: usize = 16;
/// Bytes that snappy-java puts into one block.
const XERIAL_BLOCK_BYTES: usize = 32 * 1024;
/// Three bytes of a Snappy block copy at most 64: no block grows by more than this factor.
const SNAPPY_MAX_EXPANSION: usize = 22;
/// The start of a gzip member.
const GZIP_MAGIC: [u8; 2] = [0x1f, 0x8b];
/// The magic of an LZ4 frame, little-endian.
const LZ4_MAGIC: [u8; 4] = [0x04, 0x22, 0x4d, 0x18];
/// The descriptor bit for independent blocks.
const LZ4_INDEPENDENT: u8 = 0x20;

/// Memory that is kept from one batch to the next, so that reading many costs few allocations.
#[derive(Default)]
pub struct ReadBuffer {
    output: Vec<u8>,
    zstd: Option<zstandard::Context>,
}

impl ReadBuffer {
    /// Empty; allocates nothing.
    pub fn new() -> Self {
        Self::default()
    }

    pub(super) fn zstd_context(&mut self) -> &mut Option<zstandard::Context> {
        &mut self.zstd
    }

    /// Capacity of the output buffer, excluding the Zstandard context.
    pub fn retained_bytes(&self) -> usize {
        self.output.capacity()
    }

    /// Shrinks the buffer to `bytes` and drops the Zstandard context, which retains its largest
    /// window (up to 128 MiB).
    pub fn shrink_to(&mut self, bytes: usize) {
        self.zstd = None;
        self.output.clear();
        self.output.shrink_to(bytes);
    }
}

impl std::fmt::Debug for ReadBuffer {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("ReadBuffer")
            .field("capacity", &self.output.capacity())
            .finish_non_exhaustive()
    }
}

/// A decompressing reader. Stop at its first empty read: as in Kafka, data after a frame is
/// ignored, except for further gzip members and Zstandard frames.
pub(super) enum Decoder<'a> {
    Gzip(Box<GzDecoder<&'a [u8]>>),
    Snappy(SnappyReader<'a>),
    Lz4(Box<lz4_flex::frame::FrameDecoder<&'a [u8]>>),
    Zstd(Box<dyn Read + Send + Sync + 'a>),
}

impl<'a> Decoder<'a> {
    /// Starts reading `input` with `codec`, which is not "none". A single Snappy block is not allowed
    /// more than `limit_bytes`.
    pub(super) fn new(
        codec: Compression,
        input: &'a [u8],
        zstd_context: &'a mut Option<zstandard::Context>,
        limit_bytes: usize,
    ) -> io::Result<Self> {
        Ok(match codec {
            Compression::None => unreachable!("uncompressed records have no decoder"),
            Compression::Gzip => Decoder::Gzip(Box::new(GzDecoder::new(input))),
            Compression::Snappy => Decoder::Snappy(SnappyReader::new(input, limit_bytes)),
            Compression::Lz4 => {
                check_lz4_descriptor(input)?;
                Decoder::Lz4(Box::new(lz4_flex::frame::FrameDecoder::new(input)))
            }
            Compression::Zstd => Decoder::Zstd(zstandard::decoder(input, zstd_context)?),
        })
    }
}

impl Read for Decoder<'_> {
    fn read(&mut self, out: &mut [u8]) -> io::Result<usize> {
        match self {
            Decoder::Gzip(decoder) => read_gzip(decoder, out),
            Decoder::Snappy(decoder) => decoder.read(out),
            Decoder::Lz4(decoder) => {
                match decoder.read(out).map_err(lz4_flex::frame::Error::from) {
                    // As in Kafka, an empty block ends the frame even if it is marked as uncompressed.
                    Err(lz4_flex::frame::Error::InvalidBlockInfo) => Ok(0),
                    result => Ok(result?),
                }
            }
            Decoder::Zstd(decoder) => decoder.read(out),
        }
    }
}

/// Reads concatenated gzip members and ignores other trailing bytes.
fn read_gzip(decoder: &mut GzDecoder<&[u8]>, out: &mut [u8]) -> io::Result<usize> {
    loop {
        match decoder.read(out)? {
            0 if decoder.get_ref().starts_with(&GZIP_MAGIC) => {
                *decoder = GzDecoder::new(*decoder.get_ref());
            }
            count => return Ok(count),
        }
    }
}

fn check_lz4_descriptor(input: &[u8]) -> io::Result<()> {
    let independent = match input.strip_prefix(&LZ4_MAGIC) {
        Some([flags, ..]) => flags & LZ4_INDEPENDENT != 0,
        _ => return Err(invalid_data("no LZ4 frame header")),
    };
    if independent { Ok(()) } else { Err(invalid_data("LZ4 blocks depend on each other")) }
}

fn invalid_data(reason: &str) -> io::Error {
    io::Error::new(io::ErrorKind::InvalidData, reason)
}

/// Reads both Snappy framings, one block in memory at a time.
pub(super) struct SnappyReader<'a> {
    input: &'a [u8],
    framed: bool,
    limit_bytes: usize,
    block: Vec<u8>,
    position: usize,
}

impl<'a> SnappyReader<'a> {
    fn new(input: &'a [u8], limit_bytes: usize) -> Self {
        let framed = input.len() >= XERIAL_HEADER_BYTES && input.starts_with(&XERIAL_MAGIC);
        let input = if framed { &input[XERIAL_HEADER_BYTES..] } else { input };
        Self { input, framed, limit_bytes, block: Vec::new(), position: 0 }
    }

    /// Takes the next compressed block off the input.
    fn next_block(&mut self) -> io::Result<&'a [u8]> {
        if !self.framed {
            return Ok(std::mem::take(&mut self.input));
        }
        // Concatenated streams repeat the header.
        while self.input.len() >= XERIAL_HEADER_BYTES && self.input.starts_with(&XERIAL_MAGIC) {
            self.input = &self.input[XERIAL_HEADER_BYTES..];
        }
        if self.input.is_empty() {
            return Ok(&[]);
        }
        let Some((length, rest)) = self.input.split_first_chunk::<4>() else {
            // An incomplete length field is ignored, as in snappy-java.
            self.input = &[];
            return Ok(&[]);
        };
        let length = u32::from_be_bytes(*length) as usize;
        let Some((block, rest)) = rest.split_at_checked(length) else {
            return Err(invalid_data("a Snappy block goes beyond the batch"));
        };
        self.input = rest;
        Ok(block)
    }

    fn fill(&mut self) -> io::Result<()> {
        let compressed = self.next_block()?;
        self.position = 0;
        self.block.clear();
        if compressed.is_empty() {
            return Ok(());
        }
        let length = snap::raw::decompress_len(compressed)?;
        // The declared length is untrusted, so check it before allocating.
        if length > compressed.len().saturating_mul(SNAPPY_MAX_EXPANSION) {
            return Err(invalid_data("a Snappy block declares an impossible length"));
        }
        if length > self.limit_bytes {
            return Err(io::Error::new(io::ErrorKind::FileTooLarge, "Snappy block"));
        }
        self.block.resize(length, 0);
        snap::raw::Decoder::new().decompress(compressed, &mut self.block)?;
        Ok(())
    }
}

impl Read for SnappyReader<'_> {
    fn read(&mut self, out: &mut [u8]) -> io::Result<usize> {
        while self.position == self.block.len() {
            if self.input.is_empty() {
                return Ok(0);
            }
            self.fill()?;
        }
        let n = out.len().min(self.block.len() - self.position);
        out[..n].copy_from_slice(&self.block[self.position..self.position + n]);
        self.position += n;
        Ok(n)
    }
}

/// Converts a codec's I/O error.
pub(super) fn decoding_error(
    codec: Compression,
    limit_bytes: usize,
    error: &io::Error,
) -> BatchError {
    if error.kind() == io::ErrorKind::FileTooLarge {
        return BatchError::DecompressedTooLarge { limit_bytes };
    }
    BatchError::Decompression { codec: codec.name(), reason: error.to_string() }
}

/// Decompresses `input` whole into `buffer`, at most `limit_bytes`.
pub(super) fn decompress<'b>(
    codec: Compression,
    input: &[u8],
    buffer: &'b mut ReadBuffer,
    limit_bytes: usize,
) -> Result<&'b [u8], BatchError> {
    let ReadBuffer { output, zstd } = buffer;
    output.clear();
    let read = Decoder::new(codec, input, zstd, limit_bytes)
        .and_then(|decoder| decoder.take(limit_bytes as u64 + 1).read_to_end(output));
    match read {
        Ok(length) if length > limit_bytes => Err(BatchError::DecompressedTooLarge { limit_bytes }),
        Ok(_) => Ok(output),
        Err(error) => Err(decoding_error(codec, limit_bytes, &error)),
    }
}

/// A codec and its level: `compression.type` and `compression.<codec>.level`.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct Codec {
    /// Which codec.
    pub compression: Compression,
    /// The codec's own level; `None` for its default. Snappy has none, and LZ4 has one speed here.
    pub level: Option<i32>,
}

impl From<Compression> for Codec {
    fn from(compression: Compression) -> Self {
        Codec { compression, level: None }
    }
}

/// Appends `records` compressed to `out`. Fails only when the codec's library does.
pub(super) fn compress(codec: Codec, records: &[u8], out: &mut Vec<u8>) -> Result<(), BatchError> {
    let result = match codec.compression {
        Compression::Zstd => zstandard::compress(codec.level, records, out),
        _ => compress_stream(codec, &mut &*records, records.len() as u64, out),
    };
    result.map_err(|error| decoding_error(codec.compression, usize::MAX, &error))
}

/// Compresses `records`, which are `records_bytes` long, holding one block at a time.
pub(super) fn compress_stream(
    codec: Codec,
    records: &mut dyn BufRead,
    records_bytes: u64,
    out: &mut dyn Write,
) -> io::Result<()> {
    match codec.compression {
        Compression::None => copy(records, out),
        Compression::Gzip => compress_gzip(codec.level, records, out),
        Compression::Snappy => compress_snappy(records, out),
        Compression::Lz4 => compress_lz4(records, out),
        Compression::Zstd => zstandard::compress_stream(codec.level, records, records_bytes, out),
    }
}

/// Like [`io::copy`], without an intermediate buffer.
fn copy(from: &mut dyn BufRead, to: &mut dyn Write) -> io::Result<()> {
    loop {
        let bytes = from.fill_buf()?;
        let length = bytes.len();
        if length == 0 {
            return Ok(());
        }
        to.write_all(bytes)?;
        from.consume(length);
    }
}

fn compress_gzip(
    level: Option<i32>,
    records: &mut dyn BufRead,
    out: &mut dyn Write,
) -> io::Result<()> {
    let level = match level {
        Some(level @ 0..=9) => flate2::Compression::new(level as u32),
        _ => flate2::Compression::default(),
    };
    let mut encoder = GzEncoder::new(out, level);
    copy(records, &mut encoder)?;
    encoder.finish().map(|_| ())
}

fn compress_snappy(records: &mut dyn BufRead, out: &mut dyn Write) -> io::Result<()> {
    out.write_all(&XERIAL_MAGIC)?;
    out.write_all(&1u32.to_be_bytes())?;
    out.write_all(&1u32.to_be_bytes())?;
    let mut encoder = snap::raw::Encoder::new();
    let (mut block, mut compressed) = (Vec::new(), Vec::new());
    while Read::take(&mut *records, XERIAL_BLOCK_BYTES as u64).read_to_end(&mut block)? > 0 {
        compressed.resize(snap::raw::max_compress_len(block.len()), 0);
        let length = encoder.compress(&block, &mut compressed)?;
        out.write_all(&(length as u32).to_be_bytes())?;
        out.write_all(&compressed[..length])?;
        block.clear();
    }
    Ok(())
}

fn compress_lz4(records: &mut dyn BufRead, out: &mut dyn Write) -> io::Result<()> {
    let info = lz4_flex::frame::FrameInfo::new()
        .block_size(lz4_flex::frame::BlockSize::Max64KB)
        .block_mode(lz4_flex::frame::BlockMode::Independent);
    let mut encoder = lz4_flex::frame::FrameEncoder::with_frame_info(info, out);
    copy(records, &mut encoder)?;
    encoder.finish()?;
    Ok(())
}
