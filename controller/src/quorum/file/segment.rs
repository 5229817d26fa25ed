//! The segment format of the metadata log. Each frame is written by one append and synced before
//! the next, so a crash can tear only the last frame of the last segment.
//!
//! ```text
//! segment = magic: [u8; 8], sequence: u64, frame*
//! frame   = body length: u32, body CRC32C: u32, body
//! body    = first index: u64, count: u32, (term: u64, length: u32, data)*
//! ```
//!
//! Integers are big-endian. A frame that starts at an existing index supersedes the entries from
//! that index on, so overwriting a suffix never truncates durable bytes.

use crate::quorum::LogEntry;

pub(super) const HEADER_BYTES: usize = 16;
const MAGIC: &[u8; 8] = b"HWQLOG\x00\x01";
const FRAME_HEADER_BYTES: usize = 8;
const BODY_HEADER_BYTES: usize = 12;
const ENTRY_HEADER_BYTES: usize = 12;

/// The position and checksum of an entry's data within its segment.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct EntryLocation {
    pub(super) term: u64,
    pub(super) file_position: u64,
    pub(super) length: u32,
    pub(super) crc: u32,
}

/// A decoded frame.
#[derive(Debug, PartialEq, Eq)]
pub(super) struct Frame {
    pub(super) first_index: u64,
    pub(super) locations: Vec<EntryLocation>,
}

/// The result of scanning a segment.
#[derive(Debug)]
pub(super) struct Scan {
    pub(super) frames: Vec<Frame>,
    /// Length of the header and the leading valid frames.
    pub(super) valid_bytes: usize,
    /// Position of a valid frame after invalid bytes, which a torn write cannot produce.
    pub(super) frame_after_corruption: Option<usize>,
}

pub(super) fn header(sequence: u64) -> [u8; HEADER_BYTES] {
    let mut header = [0; HEADER_BYTES];
    header[..8].copy_from_slice(MAGIC);
    header[8..].copy_from_slice(&sequence.to_be_bytes());
    header
}

/// Encodes `entries` as a frame at the end of `buffer`. Returns their locations, given that the
/// frame is written at file offset `position`.
pub(super) fn encode_frame(
    entries: &[LogEntry],
    position: u64,
    buffer: &mut Vec<u8>,
) -> Vec<EntryLocation> {
    let frame_start = buffer.len();
    let first_index = entries.first().map_or(0, |entry| entry.index);
    buffer.extend_from_slice(&[0; FRAME_HEADER_BYTES]);
    buffer.extend_from_slice(&first_index.to_be_bytes());
    buffer.extend_from_slice(&(entries.len() as u32).to_be_bytes());
    let mut locations = Vec::with_capacity(entries.len());
    for entry in entries {
        buffer.extend_from_slice(&entry.term.to_be_bytes());
        buffer.extend_from_slice(&(entry.data.len() as u32).to_be_bytes());
        locations.push(EntryLocation {
            term: entry.term,
            file_position: position + (buffer.len() - frame_start) as u64,
            length: entry.data.len() as u32,
            crc: crc32c::crc32c(&entry.data),
        });
        buffer.extend_from_slice(&entry.data);
    }
    let body = &buffer[frame_start + FRAME_HEADER_BYTES..];
    let (length, crc) = (body.len() as u32, crc32c::crc32c(body));
    buffer[frame_start..frame_start + 4].copy_from_slice(&length.to_be_bytes());
    buffer[frame_start + 4..frame_start + 8].copy_from_slice(&crc.to_be_bytes());
    locations
}

/// Scans a segment. Returns `None` if its header does not match `sequence`.
pub(super) fn scan(bytes: &[u8], sequence: u64) -> Option<Scan> {
    if bytes.get(..HEADER_BYTES)? != header(sequence) {
        return None;
    }
    let mut frames = Vec::new();
    let mut position = HEADER_BYTES;
    while let Some((frame, length)) = read_frame(bytes, position) {
        frames.push(frame);
        position += length;
    }
    let frame_after_corruption =
        (position + 1..bytes.len()).find(|candidate| read_frame(bytes, *candidate).is_some());
    Some(Scan { frames, valid_bytes: position, frame_after_corruption })
}

/// Returns the valid frame at `position` and its length, if there is one.
fn read_frame(bytes: &[u8], position: usize) -> Option<(Frame, usize)> {
    let rest = bytes.get(position..)?;
    let length = read_u32(rest, 0)? as usize;
    let crc = read_u32(rest, 4)?;
    if length < BODY_HEADER_BYTES + ENTRY_HEADER_BYTES {
        return None;
    }
    let body = rest.get(FRAME_HEADER_BYTES..FRAME_HEADER_BYTES.checked_add(length)?)?;
    // Check the structure first: it is cheap, and scanning corrupt data tries every position.
    let frame = read_body(body, (position + FRAME_HEADER_BYTES) as u64)?;
    (crc32c::crc32c(body) == crc).then_some((frame, FRAME_HEADER_BYTES + length))
}

fn read_body(body: &[u8], body_position: u64) -> Option<Frame> {
    let first_index = read_u64(body, 0)?;
    let count = read_u32(body, 8)? as usize;
    if first_index == 0 || count == 0 || count > body.len() / ENTRY_HEADER_BYTES {
        return None;
    }
    let mut locations = Vec::with_capacity(count);
    let mut at = BODY_HEADER_BYTES;
    for _ in 0..count {
        let term = read_u64(body, at)?;
        let length = read_u32(body, at + 8)?;
        at += ENTRY_HEADER_BYTES;
        let data = body.get(at..at.checked_add(length as usize)?)?;
        let crc = crc32c::crc32c(data);
        locations.push(EntryLocation {
            term,
            file_position: body_position + at as u64,
            length,
            crc,
        });
        at += length as usize;
    }
    (at == body.len()).then_some(Frame { first_index, locations })
}

pub(super) fn read_u32(bytes: &[u8], at: usize) -> Option<u32> {
    bytes.get(at..at.checked_add(4)?)?.try_into().ok().map(u32::from_be_bytes)
}

pub(super) fn read_u64(bytes: &[u8], at: usize) -> Option<u64> {
    bytes.get(at..at.checked_add(8)?)?.try_into().ok().map(u64::from_be_bytes)
}

#[cfg(test)]
mod tests {
    use super::*;
    use bytes::Bytes;

    fn entry(index: u64, term: u64, data: &'static str) -> LogEntry {
        LogEntry { index, term, data: Bytes::from_static(data.as_bytes()) }
    }

    fn file_with_two_frames() -> (Vec<u8>, usize) {
        let mut bytes = header(4).to_vec();
        encode_frame(&[entry(1, 1, ""), entry(2, 1, "one")], HEADER_BYTES as u64, &mut bytes);
        let first_end = bytes.len();
        encode_frame(&[entry(3, 2, "two")], first_end as u64, &mut bytes);
        (bytes, first_end)
    }

    #[test]
    fn scan_returns_entry_locations() {
        let (bytes, _) = file_with_two_frames();
        let scan = scan(&bytes, 4).expect("valid header");
        assert_eq!(scan.valid_bytes, bytes.len());
        assert_eq!(scan.frames.len(), 2);
        let location = scan.frames[1].locations[0];
        let data = &bytes[location.file_position as usize
            ..location.file_position as usize + location.length as usize];
        assert_eq!((scan.frames[1].first_index, location.term, data), (3, 2, &b"two"[..]));
    }

    #[test]
    fn truncating_last_frame_preserves_first() {
        let (bytes, first_end) = file_with_two_frames();
        for length in first_end..bytes.len() {
            let scan = scan(&bytes[..length], 4).expect("valid header");
            assert_eq!(
                (scan.frames.len(), scan.valid_bytes),
                (1, first_end),
                "truncated to {length} bytes"
            );
            assert_eq!(scan.frame_after_corruption, None);
        }
    }

    #[test]
    fn corrupt_first_frame_is_distinguished_from_torn_write() {
        let (bytes, first_end) = file_with_two_frames();
        for at in HEADER_BYTES..first_end {
            let mut damaged = bytes.clone();
            damaged[at] ^= 0x40;
            let scan = scan(&damaged, 4).expect("valid header");
            assert_eq!(scan.frames.len(), 0, "flipped at {at}");
            assert_eq!(scan.frame_after_corruption, Some(first_end), "flipped at {at}");
        }
    }
}
