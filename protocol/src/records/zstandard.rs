//! The Zstandard codec. It wraps a C library, so it needs the `host` feature; without the feature,
//! reading or writing a Zstandard batch returns an error.

pub(super) use codec::{Context, compress, compress_stream, decoder};

#[cfg(feature = "host")]
mod codec {
    use std::io::{self, BufRead, Read, Write};

    use zstd::zstd_safe::{self, CCtx, DCtx, ResetDirective};

    /// Log2 of the largest accepted window: the default of both the library and Kafka.
    const WINDOW_LOG_MAX: u32 = 27;

    /// Log2 of the window for streamed compression. The highest levels would otherwise use 128 MiB.
    const STREAM_WINDOW_LOG: u32 = 21;

    /// Decompression state that is reused between batches.
    pub(crate) type Context = DCtx<'static>;

    pub(crate) fn decoder<'a>(
        input: &'a [u8],
        context: &'a mut Option<Context>,
    ) -> io::Result<Box<dyn Read + Send + Sync + 'a>> {
        let context = context.get_or_insert_with(DCtx::create);
        // A corrupt batch may have left the context in the middle of a frame.
        context.reset(ResetDirective::SessionOnly).map_err(library_error)?;
        let mut decoder = zstd::Decoder::with_context(input, context);
        decoder.window_log_max(WINDOW_LOG_MAX)?;
        Ok(Box::new(decoder))
    }

    pub(crate) fn compress(
        level: Option<i32>,
        records: &[u8],
        out: &mut Vec<u8>,
    ) -> io::Result<()> {
        let level = level.unwrap_or(zstd::DEFAULT_COMPRESSION_LEVEL);
        let start = out.len();
        out.resize(start + zstd_safe::compress_bound(records.len()), 0);
        let length =
            CCtx::create().compress(&mut out[start..], records, level).map_err(library_error)?;
        out.truncate(start + length);
        Ok(())
    }

    pub(crate) fn compress_stream(
        level: Option<i32>,
        records: &mut dyn BufRead,
        records_bytes: u64,
        out: &mut dyn Write,
    ) -> io::Result<()> {
        let mut encoder =
            zstd::Encoder::new(out, level.unwrap_or(zstd::DEFAULT_COMPRESSION_LEVEL))?;
        encoder.set_pledged_src_size(Some(records_bytes))?;
        encoder.window_log(STREAM_WINDOW_LOG)?;
        io::copy(records, &mut encoder)?;
        encoder.finish().map(drop)
    }

    fn library_error(code: zstd_safe::ErrorCode) -> io::Error {
        io::Error::other(zstd_safe::get_error_name(code))
    }
}

#[cfg(not(feature = "host"))]
mod codec {
    use std::io::{self, BufRead, Read, Write};

    pub(crate) enum Context {}

    pub(crate) fn decoder<'a>(
        _input: &'a [u8],
        _context: &'a mut Option<Context>,
    ) -> io::Result<Box<dyn Read + Send + Sync + 'a>> {
        Err(unsupported())
    }

    pub(crate) fn compress(_: Option<i32>, _records: &[u8], _out: &mut Vec<u8>) -> io::Result<()> {
        Err(unsupported())
    }

    pub(crate) fn compress_stream(
        _level: Option<i32>,
        _records: &mut dyn BufRead,
        _records_bytes: u64,
        _out: &mut dyn Write,
    ) -> io::Result<()> {
        Err(unsupported())
    }

    fn unsupported() -> io::Error {
        io::Error::new(io::ErrorKind::Unsupported, "zstd needs the `host` feature of `protocol`")
    }
}
