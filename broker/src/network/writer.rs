//! Writes responses: buffers with vectored writes, file regions with `sendfile`, so that records
//! are not copied into the process. Short regions are read and written with the adjacent buffers,
//! which is cheaper than a separate send. Buffers that precede a region use `MSG_MORE` so that
//! headers and records share packets. On platforms without `sendfile`, regions are copied in
//! chunks.
//!
//! A region is sent from the open file it was found in, even if that file is deleted (F08). If the
//! file is too short or the disk fails, the connection must close, because the frame size has
//! already been sent. The error distinguishes disk failures from client failures.

use std::cell::OnceCell;
use std::collections::VecDeque;
use std::io::{self, ErrorKind, IoSlice};
use std::os::fd::{AsFd, BorrowedFd};
use std::sync::Arc;
use std::time::{Duration, Instant};

use bytes::{Buf, Bytes};
use controller::gate::Gate;
use protocol::{FileRegion, Part, parts_len};
use rustix::event::{PollFd, PollFlags, Timespec, poll};
use rustix::io::Errno;
use rustix::net::SendAncillaryBuffer;
use tokio::io::Interest;
use tokio::net::TcpStream;

use crate::platform;

/// Regions shorter than this are read into memory instead.
pub const SENDFILE_MIN_BYTES: usize = 16 * 1024;

/// Maximum buffers per system call.
const MAX_SLICES: usize = 64;

/// Maximum bytes per `sendfile` call, for fairness between the connections of a thread.
const MAX_SENDFILE_BYTES: usize = 1024 * 1024;

/// Bytes read from a file at a time on platforms without `sendfile`.
const COPY_CHUNK_BYTES: usize = 128 * 1024;

/// How often a thread that waits for a stalled reader checks its node's gate.
const GATE_POLL_INTERVAL: Timespec = Timespec { tv_sec: 0, tv_nsec: 20_000_000 };

/// Byte counts for a response.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Sent {
    /// Total bytes sent.
    pub bytes: u64,
    /// The portion sent with `sendfile`.
    pub by_sendfile: u64,
}

impl Sent {
    fn add(&mut self, step: &Step<'_>, written: usize) {
        self.bytes += written as u64;
        if matches!(step, Step::File { .. }) {
            self.by_sendfile += written as u64;
        }
    }
}

/// A failure to send a response. The connection is unusable afterwards.
#[derive(Debug, thiserror::Error)]
pub enum SendError {
    /// The client disconnected or the network failed.
    #[error("cannot write to the client: {0}")]
    Client(io::Error),
    /// The client read nothing for this long.
    #[error("the client stopped reading for {0:?}")]
    Stalled(Duration),
    /// The records could not be read from disk (F08).
    #[error("cannot read records from disk: {error}")]
    Disk {
        /// The region being sent.
        region: Arc<dyn FileRegion>,
        /// The I/O error; `UnexpectedEof` if the file is shorter than the region.
        error: io::Error,
    },
}

/// Sends all parts, failing if the client accepts no bytes for `timeout`.
///
/// `sent` is updated even on failure.
pub async fn send_parts(
    stream: &TcpStream,
    parts: Vec<Part>,
    timeout: Duration,
    sent: &mut Sent,
) -> Result<(), SendError> {
    let mut queue = Queue::new(parts)?;
    while !queue.send(sent, |step| try_step(stream, step))? {
        wait_until_writable(stream, timeout).await?;
    }
    Ok(())
}

/// Like [`send_parts`], for a blocking socket whose send timeout is `slice`. Once `is_running` returns
/// false, the response gets one more `slice` to finish, even if the client is still reading.
pub(super) fn send_parts_blocking(
    stream: &std::net::TcpStream,
    parts: Vec<Part>,
    (timeout, slice): (Duration, Duration),
    gate: Option<&Gate>,
    sent: &mut Sent,
    is_running: impl Fn() -> bool,
) -> Result<(), SendError> {
    let is_long = parts_len(&parts) > MAX_SENDFILE_BYTES;
    let _cork = is_long.then(|| Cork::new(stream.as_fd()));
    let mut queue = Queue::new(parts)?;
    let mut stalled = Duration::ZERO;
    let mut sent_before = sent.bytes;
    let stopping_since = OnceCell::new();
    let write = |step: &Step<'_>| {
        if !is_running() && stopping_since.get_or_init(Instant::now).elapsed() > slice {
            return Err(ErrorKind::WouldBlock.into());
        }
        match gate {
            Some(gate) => write_through_gate(stream, step, gate, slice),
            None => write(stream.as_fd(), step),
        }
    };
    while !queue.send(sent, write)? {
        if sent.bytes > sent_before {
            (stalled, sent_before) = (Duration::ZERO, sent.bytes);
        }
        stalled += slice;
        if stalled >= timeout || !is_running() {
            return Err(SendError::Stalled(stalled));
        }
    }
    Ok(())
}

/// Makes a socket send only full segments until this is dropped. Otherwise every `sendfile` call
/// ends with a short one. Only long responses, which mostly get a thread, repay `TCP_CORK`.
struct Cork<'a>(BorrowedFd<'a>);

impl<'a> Cork<'a> {
    fn new(socket: BorrowedFd<'a>) -> Cork<'a> {
        // The next write reports any error of the socket.
        let _ = platform::current().set_cork(socket, true);
        Cork(socket)
    }
}

impl Drop for Cork<'_> {
    fn drop(&mut self) {
        let _ = platform::current().set_cork(self.0, false);
    }
}

/// Acts like a blocking write with `timeout`, but waits outside the system call, where a freeze or
/// a kill can reach the thread.
fn write_through_gate(
    stream: &std::net::TcpStream,
    step: &Step<'_>,
    gate: &Gate,
    timeout: Duration,
) -> io::Result<usize> {
    let began = Instant::now();
    stream.set_nonblocking(true)?;
    let result = loop {
        match gate.run(|| write(stream.as_fd(), step)) {
            Ok(Err(error))
                if error.kind() == ErrorKind::WouldBlock && began.elapsed() < timeout => {}
            Ok(result) => break result,
            Err(killed) => break Err(io::Error::new(ErrorKind::ConnectionAborted, killed)),
        }
        // The next write reports any error of the socket.
        let _ = poll(&mut [PollFd::new(stream, PollFlags::OUT)], Some(&GATE_POLL_INTERVAL));
    };
    stream.set_nonblocking(false)?;
    result
}

async fn wait_until_writable(stream: &TcpStream, timeout: Duration) -> Result<(), SendError> {
    match tokio::time::timeout(timeout, stream.writable()).await {
        Ok(ready) => ready.map_err(SendError::Client),
        Err(_) => Err(SendError::Stalled(timeout)),
    }
}

/// The data for one system call.
enum Step<'a> {
    Buffers { slices: Vec<IoSlice<'a>>, more: bool },
    File { region: &'a Arc<dyn FileRegion>, position: u64, bytes: usize },
}

/// A part that has not been fully sent.
enum Piece {
    Buffer(Bytes),
    File { region: Arc<dyn FileRegion>, done: usize },
}

/// The unsent remainder of a response. No piece is empty.
struct Queue {
    pieces: VecDeque<Piece>,
}

impl Queue {
    fn new(parts: Vec<Part>) -> Result<Queue, SendError> {
        let mut pieces = VecDeque::with_capacity(parts.len());
        for part in parts {
            match part {
                part if part.is_empty() => {}
                Part::Bytes(bytes) => pieces.push_back(Piece::Buffer(bytes)),
                Part::File(region) if region.len() < SENDFILE_MIN_BYTES => {
                    pieces.push_back(Piece::Buffer(read_whole(&region)?));
                }
                Part::File(region) => pieces.push_back(Piece::File { region, done: 0 }),
            }
        }
        Ok(Queue { pieces })
    }

    /// Writes until the socket would block or times out. Returns whether everything was sent.
    fn send(
        &mut self,
        sent: &mut Sent,
        write: impl Fn(&Step<'_>) -> io::Result<usize>,
    ) -> Result<bool, SendError> {
        while let Some(step) = self.next_step()? {
            let written = match write(&step) {
                Err(error) if error.kind() == ErrorKind::WouldBlock => return Ok(false),
                result => result.map_err(|error| classify_error(&step, error))?,
            };
            sent.add(&step, written);
            self.advance(written);
        }
        Ok(true)
    }

    /// The next write, or `None` when done. A long region with no backing file is read into memory
    /// when it reaches the front.
    fn next_step(&mut self) -> Result<Option<Step<'_>>, SendError> {
        if let Some(Piece::File { region, .. }) = self.pieces.front()
            && region.file().is_none()
        {
            let bytes = read_whole(region)?;
            self.pieces[0] = Piece::Buffer(bytes);
        }
        if !platform::current().has_sendfile() {
            self.buffer_next_chunk()?;
        }
        Ok(match self.pieces.front() {
            None => None,
            Some(Piece::Buffer(_)) => Some(self.buffers()),
            Some(Piece::File { region, done }) => {
                let position = region.file().map_or(0, |(_, start)| start) + *done as u64;
                let bytes = (region.len() - done).min(MAX_SENDFILE_BYTES);
                Some(Step::File { region, position, bytes })
            }
        })
    }

    /// If a file region is next, moves its first chunk into memory. A slow reader therefore holds
    /// one chunk, however large the response is.
    fn buffer_next_chunk(&mut self) -> Result<(), SendError> {
        let Some(Piece::File { region, done }) = self.pieces.front() else { return Ok(()) };
        let Some((file, start)) = region.file() else { return Ok(()) };
        let disk = |error| SendError::Disk { region: Arc::clone(region), error };
        let mut chunk = vec![0; (region.len() - done).min(COPY_CHUNK_BYTES)];
        let position = start + *done as u64;
        match retry_interrupted(|| rustix::io::pread(file, &mut chunk[..], position)) {
            Ok(0) => return Err(disk(ErrorKind::UnexpectedEof.into())),
            Ok(read) => chunk.truncate(read),
            Err(error) => return Err(disk(error.into())),
        }
        self.advance(chunk.len());
        self.pieces.push_front(Piece::Buffer(chunk.into()));
        Ok(())
    }

    /// The buffers up to the next file.
    fn buffers(&self) -> Step<'_> {
        let mut slices = Vec::with_capacity(self.pieces.len().min(MAX_SLICES));
        for piece in self.pieces.iter().take(MAX_SLICES) {
            match piece {
                Piece::Buffer(bytes) => slices.push(IoSlice::new(bytes)),
                Piece::File { .. } => break,
            }
        }
        let more = slices.len() < self.pieces.len();
        Step::Buffers { slices, more }
    }

    fn advance(&mut self, mut written: usize) {
        while written > 0 {
            let Some(piece) = self.pieces.front_mut() else {
                panic!("wrote {written} bytes more than were queued");
            };
            let left = match piece {
                Piece::Buffer(bytes) => bytes.len(),
                Piece::File { region, done } => region.len() - *done,
            };
            if written >= left {
                written -= left;
                self.pieces.pop_front();
                continue;
            }
            match piece {
                Piece::Buffer(bytes) => bytes.advance(written),
                Piece::File { done, .. } => *done += written,
            }
            return;
        }
    }
}

fn read_whole(region: &Arc<dyn FileRegion>) -> Result<Bytes, SendError> {
    let disk = |error| SendError::Disk { region: Arc::clone(region), error };
    let bytes = region.read().map_err(disk)?;
    // The frame size was computed from the region's length; any other length corrupts the stream.
    if bytes.len() != region.len() {
        return Err(disk(io::Error::from(ErrorKind::UnexpectedEof)));
    }
    Ok(bytes)
}

/// Performs one non-blocking write. On success at least one byte was written.
fn try_step(stream: &TcpStream, step: &Step<'_>) -> io::Result<usize> {
    stream.try_io(Interest::WRITABLE, || write(stream.as_fd(), step))
}

fn write(socket: BorrowedFd<'_>, step: &Step<'_>) -> io::Result<usize> {
    match step {
        Step::Buffers { slices, more } => {
            let flags = platform::current().send_flags(*more);
            let mut control = SendAncillaryBuffer::default();
            Ok(retry_interrupted(|| rustix::net::sendmsg(socket, slices, &mut control, flags))?)
        }
        Step::File { region, position, bytes } => {
            let Some((file, _)) = region.file() else {
                return Err(io::Error::from(ErrorKind::Unsupported));
            };
            match retry_interrupted(|| {
                platform::current().sendfile(socket, file, *position, *bytes)
            })? {
                0 => Err(io::Error::from(ErrorKind::UnexpectedEof)),
                written => Ok(written),
            }
        }
    }
}

fn retry_interrupted(mut call: impl FnMut() -> Result<usize, Errno>) -> Result<usize, Errno> {
    loop {
        match call() {
            Err(Errno::INTR) => {}
            result => return result,
        }
    }
}

/// Attributes a failed write to the disk or the client. `sendfile` does not indicate which end
/// failed, and with kernel TLS invalid client input can produce any error code. The disk is at
/// fault only if the error is not a socket error and rereading the bytes also fails.
fn classify_error(step: &Step<'_>, error: io::Error) -> SendError {
    match step {
        Step::File { region, position, bytes }
            if !is_socket_error(&error) && !is_readable(region, *position, *bytes) =>
        {
            SendError::Disk { region: Arc::clone(region), error }
        }
        _ => SendError::Client(error),
    }
}

fn is_readable(region: &Arc<dyn FileRegion>, position: u64, bytes: usize) -> bool {
    region.file().is_some_and(|(file, _)| {
        let mut bytes = vec![0; bytes];
        std::os::unix::fs::FileExt::read_exact_at(file, &mut bytes, position).is_ok()
    })
}

fn is_socket_error(error: &io::Error) -> bool {
    use ErrorKind::{
        BrokenPipe, ConnectionAborted, ConnectionReset, HostUnreachable, NetworkDown,
        NetworkUnreachable, NotConnected, TimedOut,
    };
    matches!(
        error.kind(),
        BrokenPipe
            | ConnectionAborted
            | ConnectionReset
            | HostUnreachable
            | NetworkDown
            | NetworkUnreachable
            | NotConnected
            | TimedOut
    )
}

#[cfg(test)]
mod tests {
    use std::io::Read;

    use super::*;

    fn connected_pair() -> (std::net::TcpStream, std::net::TcpStream) {
        let listener = std::net::TcpListener::bind("127.0.0.1:0").expect("a port");
        let address = listener.local_addr().expect("an address");
        let stream = std::net::TcpStream::connect(address).expect("connected");
        (stream, listener.accept().expect("accepted").0)
    }

    #[test]
    #[cfg(target_os = "linux")]
    fn socket_is_corked_only_during_a_long_response() {
        let (stream, mut reader) = connected_pair();
        std::thread::spawn(move || io::copy(&mut reader, &mut io::sink()));
        let is_corked = || rustix::net::sockopt::tcp_cork(&stream).expect("the option");
        let is_native = platform::current().has_sendfile();
        for (bytes, expected) in [(1000, false), (4 * MAX_SENDFILE_BYTES, is_native)] {
            let while_sending = OnceCell::new();
            let is_running = || {
                while_sending.get_or_init(is_corked);
                true
            };
            let parts = vec![Part::Bytes(vec![0; bytes].into())];
            let limits = (Duration::MAX, Duration::MAX);
            send_parts_blocking(&stream, parts, limits, None, &mut Sent::default(), is_running)
                .expect("sent");
            assert_eq!((while_sending.get(), is_corked()), (Some(&expected), false), "{bytes}");
        }
    }

    #[test]
    fn slow_but_steady_reader_does_not_block_shutdown() {
        let slice = Duration::from_millis(200);
        let (stream, mut reader) = connected_pair();
        std::thread::spawn(move || {
            while reader.read(&mut [0; 1 << 16]).is_ok_and(|read| read > 0) {
                std::thread::sleep(Duration::from_millis(2));
            }
        });
        let parts = (0..1 << 16).map(|_| Part::Bytes(Bytes::from_static(&[0; 1024]))).collect();
        let sent =
            send_parts_blocking(&stream, parts, (slice, slice), None, &mut Sent::default(), || {
                false
            });
        assert!(matches!(sent, Err(SendError::Stalled(_))), "{sent:?}");
    }
}
