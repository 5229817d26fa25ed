//! Splits input into frames, without copying. A frame's size is validated before any allocation
//! (P03), and the buffer grows only in proportion to the bytes received: a frame that declares 100
//! MB but delivers ten bytes costs one chunk.
//!
//! A buffer that grew is reused for the next large frame until [`Inbound::release`]. A very large
//! frame gets its own memory mapping instead, which returns to the OS when the frame is dropped;
//! the allocator might keep that much memory indefinitely.

use std::io;

use bytes::{Bytes, BytesMut};
use memmap2::MmapMut;
use protocol::frame::{FrameError, SIZE_PREFIX_BYTES, check_frame_size};
use tokio::io::{AsyncRead, AsyncReadExt};

/// The initial buffer size, enough for many small requests.
const CHUNK_BYTES: usize = 32 * 1024;

/// Larger frames count against `queued.max.request.bytes`, and their buffer is released when idle.
pub(super) const SMALL_FRAME_BYTES: usize = 64 * 1024;

/// A larger frame moves to a mapping once half this much has arrived.
const MAX_BUFFERED_FRAME_BYTES: usize = 2 * 1024 * 1024;

/// Read-ahead limit while a request is in flight: enough for a few requests followed by a
/// disconnect.
const READ_AHEAD_BYTES: usize = 64 * 1024;

/// The receive buffer of one connection.
#[derive(Debug)]
pub(super) struct Inbound {
    /// The input, followed by `zeroed_bytes` of initialized room for more.
    buffer: BytesMut,
    zeroed_bytes: usize,
    /// The total read so far. It limits the room that is zeroed, so that a connection with little
    /// input touches few pages.
    read_bytes: usize,
    /// The current frame, if it is very large. `buffer` is empty meanwhile.
    mapped: Option<MappedFrame>,
    max_frame_bytes: usize,
    ended: bool,
}

/// A frame without its size prefix. Pages take memory only once they are written.
#[derive(Debug)]
struct MappedFrame {
    bytes: MmapMut,
    received: usize,
}

impl Inbound {
    /// A buffer for frames of at most `max_frame_bytes`.
    pub(super) fn new(max_frame_bytes: usize) -> Inbound {
        Inbound {
            buffer: BytesMut::new(),
            zeroed_bytes: 0,
            read_bytes: 0,
            mapped: None,
            max_frame_bytes,
            ended: false,
        }
    }

    /// Changes the size limit, starting with the frame being received.
    pub(super) fn set_max_frame_bytes(&mut self, max_frame_bytes: usize) {
        self.max_frame_bytes = max_frame_bytes;
    }

    fn input(&self) -> &[u8] {
        &self.buffer[..self.buffer.len() - self.zeroed_bytes]
    }

    /// Leaves only the input in the buffer, so that it can be extended or copied.
    fn drop_zeroed(&mut self) {
        self.buffer.truncate(self.input().len());
        self.zeroed_bytes = 0;
    }

    /// Removes the next complete frame, without its size prefix. Returns `None` if it is
    /// incomplete.
    pub(super) fn take_frame(&mut self) -> Result<Option<Bytes>, FrameError> {
        if let Some(frame) = self.mapped.take_if(|frame| frame.received == frame.bytes.len()) {
            return Ok(Some(Bytes::from_owner(frame.bytes)));
        }
        let Some(size) = self.frame_size()? else {
            return Ok(None);
        };
        if self.input().len() < SIZE_PREFIX_BYTES + size {
            return Ok(None);
        }
        let mut frame = self.buffer.split_to(SIZE_PREFIX_BYTES + size).freeze();
        Ok(Some(frame.split_off(SIZE_PREFIX_BYTES)))
    }

    /// The validated size prefix of the first buffered frame.
    fn frame_size(&self) -> Result<Option<usize>, FrameError> {
        match self.input().first_chunk::<SIZE_PREFIX_BYTES>() {
            Some(&prefix) => check_frame_size(prefix, self.max_frame_bytes).map(Some),
            None => Ok(None),
        }
    }

    /// The size of the frame being received, if it is known and not small.
    pub(super) fn large_frame_bytes(&self) -> Option<usize> {
        match &self.mapped {
            Some(frame) => Some(frame.bytes.len()),
            None => self.frame_size().ok()?.filter(|size| *size > SMALL_FRAME_BYTES),
        }
    }

    /// Gives up spare capacity. The memory is freed once the frames taken from it are dropped.
    pub(super) fn release(&mut self) {
        self.drop_zeroed();
        self.buffer = BytesMut::from(&self.buffer[..]);
    }

    /// Whether the input has reached EOF.
    pub(super) fn has_ended(&self) -> bool {
        self.ended
    }

    /// Whether no input is buffered.
    pub(super) fn is_empty(&self) -> bool {
        self.input().is_empty() && self.mapped.is_none()
    }

    /// Whether more may be read while a request is in flight.
    pub(super) fn may_read_ahead(&self) -> bool {
        !self.ended && self.input().len() < READ_AHEAD_BYTES
    }

    /// Reads once and returns the byte count, or 0 at EOF. Cancellation-safe.
    pub(super) async fn read(
        &mut self,
        stream: &mut (impl AsyncRead + Unpin),
    ) -> io::Result<usize> {
        self.read_with(stream, false).await
    }

    /// Like [`Inbound::read`]. `initialize` is for a stream that would otherwise zero all the room
    /// for every read; here each byte is zeroed once.
    pub(super) async fn read_with(
        &mut self,
        stream: &mut (impl AsyncRead + Unpin),
        initialize: bool,
    ) -> io::Result<usize> {
        self.map_very_large_frame()?;
        let read = if let Some(frame) = &mut self.mapped {
            let read = stream.read(&mut frame.bytes[frame.received..]).await?;
            frame.received += read;
            read
        } else {
            self.make_room();
            let start = self.input().len();
            if initialize {
                let room = self.read_bytes.saturating_add(CHUNK_BYTES / 8);
                let end = start.saturating_add(room).min(self.buffer.capacity());
                self.buffer.resize(end, 0);
                self.zeroed_bytes = end - start;
            }
            if self.zeroed_bytes == 0 {
                stream.read_buf(&mut self.buffer).await?
            } else {
                let read = stream.read(&mut self.buffer[start..]).await?;
                self.zeroed_bytes -= read;
                read
            }
        };
        self.read_bytes = self.read_bytes.saturating_add(read);
        self.ended |= read == 0;
        Ok(read)
    }

    fn map_very_large_frame(&mut self) -> io::Result<()> {
        let received = self.input().len().saturating_sub(SIZE_PREFIX_BYTES);
        if received >= MAX_BUFFERED_FRAME_BYTES / 2
            && let Ok(Some(size)) = self.frame_size()
            && size > MAX_BUFFERED_FRAME_BYTES.max(received)
        {
            self.drop_zeroed();
            let mut bytes = MmapMut::map_anon(size)?;
            bytes[..received].copy_from_slice(&self.buffer[SIZE_PREFIX_BYTES..]);
            self.mapped = Some(MappedFrame { bytes, received });
            self.buffer = BytesMut::new();
        }
        Ok(())
    }

    /// Appends bytes of small frames read by the caller. An empty slice means EOF.
    pub(super) fn take(&mut self, bytes: &[u8]) {
        self.drop_zeroed();
        self.buffer.extend_from_slice(bytes);
        self.ended |= bytes.is_empty();
    }

    /// Reserves space for the rest of the current frame, bounded by the amount already received.
    fn make_room(&mut self) {
        let buffered = self.input().len();
        // Reserve nothing for an invalid size; `take_frame` reports the error.
        let whole = self.frame_size().ok().flatten().map_or(0, |size| SIZE_PREFIX_BYTES + size);
        let missing = whole.saturating_sub(buffered);
        let step = if missing > CHUNK_BYTES {
            missing.min(buffered.max(CHUNK_BYTES))
        } else {
            // Small frames share a buffer, which is used up before another is allocated.
            missing.max(CHUNK_BYTES / 8)
        };
        // Grow only when nearly full, so that capacity tracks the bytes actually received.
        if self.buffer.capacity() - buffered < step.min(CHUNK_BYTES) {
            self.drop_zeroed();
            self.buffer.reserve(step.max(CHUNK_BYTES.saturating_sub(buffered)));
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const LIMIT: usize = 100 * 1024 * 1024;

    fn frame(size: usize) -> Vec<u8> {
        let mut bytes = (size as i32).to_be_bytes().to_vec();
        bytes.extend((0..size).map(|index| index as u8));
        bytes
    }

    async fn feed(inbound: &mut Inbound, mut bytes: &[u8]) {
        while !bytes.is_empty() {
            inbound.read(&mut bytes).await.expect("reading from memory succeeds");
        }
    }

    #[tokio::test]
    async fn frames_come_out_whole_and_in_order() {
        let mut inbound = Inbound::new(LIMIT);
        let mut bytes = frame(10);
        bytes.extend(frame(0));
        bytes.extend(frame(70_000));
        feed(&mut inbound, &bytes[..bytes.len() - 1]).await;
        assert_eq!(inbound.take_frame().expect("fine").expect("whole").len(), 10);
        assert_eq!(inbound.take_frame().expect("fine").expect("whole").len(), 0);
        assert_eq!(inbound.take_frame().expect("fine"), None);
        feed(&mut inbound, &bytes[bytes.len() - 1..]).await;
        assert_eq!(inbound.take_frame().expect("fine").expect("whole"), frame(70_000)[4..]);
        assert!(inbound.is_empty());
    }

    #[tokio::test]
    async fn a_size_arriving_byte_by_byte_waits() {
        let mut inbound = Inbound::new(LIMIT);
        for byte in frame(3) {
            assert_eq!(inbound.take_frame().expect("fine"), None);
            feed(&mut inbound, &[byte]).await;
        }
        assert_eq!(inbound.take_frame().expect("fine").expect("whole"), [0u8, 1, 2][..]);
    }

    #[tokio::test]
    async fn p03_negative_and_oversized_frames_are_refused() {
        for size in [-1, i32::MIN, LIMIT as i32 + 1, i32::MAX] {
            let mut inbound = Inbound::new(LIMIT);
            feed(&mut inbound, &size.to_be_bytes()).await;
            assert!(inbound.take_frame().is_err(), "{size}");
            assert!(inbound.buffer.capacity() <= CHUNK_BYTES, "{size}");
        }
        let mut inbound = Inbound::new(LIMIT);
        feed(&mut inbound, &(LIMIT as i32).to_be_bytes()).await;
        assert_eq!(inbound.take_frame().expect("exactly the limit is allowed"), None);
    }

    #[tokio::test]
    async fn p03_a_large_declared_frame_takes_memory_only_as_bytes_arrive() {
        let mut inbound = Inbound::new(LIMIT);
        let size = LIMIT as i32;
        feed(&mut inbound, &size.to_be_bytes()).await;
        let mut arrived = SIZE_PREFIX_BYTES;
        while arrived < 20 * 1024 * 1024 {
            inbound.make_room();
            let buffered = inbound.buffer.capacity();
            assert!(
                buffered <= 3 * arrived.max(CHUNK_BYTES),
                "{buffered} bytes buffered for {arrived} that arrived"
            );
            let next = (inbound.buffer.capacity() - inbound.buffer.len()).min(1_000_000);
            feed(&mut inbound, &vec![7; next]).await;
            arrived += next;
        }
    }

    #[tokio::test]
    async fn large_frames_leave_no_buffer_behind_and_lose_no_following_bytes() {
        for size in [SMALL_FRAME_BYTES + 1, MAX_BUFFERED_FRAME_BYTES, 3 * MAX_BUFFERED_FRAME_BYTES]
        {
            let mut inbound = Inbound::new(LIMIT);
            let bytes = [frame(size), frame(5)].concat();
            let (mut input, mut frames) = (&bytes[..], Vec::new());
            while frames.len() < 2 {
                match inbound.take_frame().expect("fine") {
                    Some(frame) => {
                        inbound.release();
                        assert!(frame.len() == 5 || inbound.buffer.capacity() <= CHUNK_BYTES);
                        frames.push(frame);
                    }
                    None => assert!(inbound.read(&mut input).await.expect("read") > 0),
                }
            }
            assert!(frames[0] == frame(size)[4..] && frames[1] == frame(5)[4..], "{size}");
        }
    }

    #[tokio::test]
    async fn zeroed_room_is_never_taken_for_input() {
        let sizes = [3, 0, 5000, 70_000, 9, 3 * MAX_BUFFERED_FRAME_BYTES, 1000];
        let bytes = sizes.map(frame).concat();
        for piece_bytes in [997, 40_000] {
            let (mut inbound, mut frames) = (Inbound::new(LIMIT), Vec::new());
            for (index, mut piece) in bytes.chunks(piece_bytes).enumerate() {
                if index == 2 {
                    inbound.take(std::mem::take(&mut piece));
                } else if index == 4 {
                    inbound.release();
                }
                while !piece.is_empty() {
                    inbound.read_with(&mut piece, index % 3 != 2).await.expect("read");
                    frames.extend(std::iter::from_fn(|| inbound.take_frame().expect("fine")));
                }
            }
            assert!(frames == sizes.map(|size| frame(size).split_off(4)), "{piece_bytes}");
            assert!(inbound.is_empty());
        }
    }

    #[tokio::test]
    async fn buffer_is_reused_after_its_frames_are_dropped() {
        let mut inbound = Inbound::new(LIMIT);
        let mut addresses = std::collections::BTreeSet::new();
        for _ in 0..1000 {
            feed(&mut inbound, &frame(1000)).await;
            let taken = inbound.take_frame().expect("fine").expect("whole");
            addresses.insert(taken.as_ptr() as usize / (2 * CHUNK_BYTES));
            drop(taken);
        }
        assert!(
            addresses.len() <= 4,
            "{} buffers allocated although every frame was dropped",
            addresses.len()
        );
    }
}
