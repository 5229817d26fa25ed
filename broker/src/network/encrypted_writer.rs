//! Writes responses through userspace TLS. Records have to be copied into the process for
//! encryption, so they are read in chunks and a slow reader holds only one chunk.
//!
//! As in [`super::writer`], the frame size has already been sent, so a region that cannot be read
//! in full closes the connection with a disk error (F08).

use std::io::{self, ErrorKind};
use std::sync::Arc;
use std::time::Duration;

use protocol::{FileRegion, Part};
use tokio::io::{AsyncWrite, AsyncWriteExt};

use super::writer::{SendError, Sent};

/// Bytes read from a file at a time: a few 16 KiB TLS records.
const CHUNK_BYTES: usize = 128 * 1024;

/// Sends all parts, failing if the client accepts no bytes for `timeout`.
///
/// `sent` counts plaintext bytes and is updated even on failure.
pub(super) async fn send_encrypted(
    stream: &mut (impl AsyncWrite + Unpin),
    parts: Vec<Part>,
    timeout: Duration,
    sent: &mut Sent,
) -> Result<(), SendError> {
    let mut scratch = Vec::new();
    for part in &parts {
        match part {
            Part::Bytes(bytes) => write(stream, bytes, timeout, sent).await?,
            Part::File(region) => {
                let mut done = 0;
                while done < region.len() {
                    let piece = read_chunk(region, done, &mut scratch)
                        .map_err(|error| SendError::Disk { region: Arc::clone(region), error })?;
                    done += piece.len();
                    write(stream, piece, timeout, sent).await?;
                }
            }
        }
    }
    // The TLS layer may still be buffering part of the response.
    match tokio::time::timeout(timeout, stream.flush()).await {
        Ok(flushed) => flushed.map_err(SendError::Client),
        Err(_) => Err(SendError::Stalled(timeout)),
    }
}

async fn write(
    stream: &mut (impl AsyncWrite + Unpin),
    mut bytes: &[u8],
    timeout: Duration,
    sent: &mut Sent,
) -> Result<(), SendError> {
    while !bytes.is_empty() {
        let written = match tokio::time::timeout(timeout, stream.write(bytes)).await {
            Ok(Ok(0)) => return Err(SendError::Client(io::Error::from(ErrorKind::WriteZero))),
            Ok(written) => written.map_err(SendError::Client)?,
            Err(_) => return Err(SendError::Stalled(timeout)),
        };
        sent.bytes += written as u64;
        bytes = &bytes[written..];
    }
    Ok(())
}

/// Reads the chunk of `region` that starts at offset `done`.
fn read_chunk<'a>(
    region: &Arc<dyn FileRegion>,
    done: usize,
    scratch: &'a mut Vec<u8>,
) -> io::Result<&'a [u8]> {
    let Some((file, start)) = region.file() else {
        let bytes = region.read()?;
        if bytes.len() != region.len() {
            return Err(io::Error::from(ErrorKind::UnexpectedEof));
        }
        scratch.clear();
        scratch.extend_from_slice(&bytes[done..]);
        return Ok(scratch);
    };
    scratch.resize((region.len() - done).min(CHUNK_BYTES), 0);
    std::os::unix::fs::FileExt::read_exact_at(file, scratch, start + done as u64)?;
    Ok(scratch)
}
