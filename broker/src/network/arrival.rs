//! Determines when input arrived, and so how long it waited for a worker.
//!
//! Requests queue in two places: in the socket until a worker polls the runtime's I/O driver, and
//! then in a run queue. The earlier of two times counts as the arrival:
//!
//! - The kernel's receive timestamp covers both waits, and comes with the read itself. It is that
//!   of the newest segment read, so it is late if the client kept sending during the wait.
//! - The task's wake-up covers only the second wait. Kernel TLS and portable I/O have nothing else.
//!
//! A request's queue time is the sum over its reads, because one that exceeds the socket buffer
//! waits several times. Input never counts as waiting before the connection is ready for it, so
//! neither a slow sender nor the connection's previous request adds to it.

use std::io;
use std::os::fd::{AsFd, BorrowedFd};
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, Wake, Waker, ready};
use std::time::{Instant, SystemTime};

use parking_lot::Mutex;
use rustix::io::Errno;
use tokio::io::{AsyncRead, Interest, ReadBuf};
use tokio::net::TcpStream;

use super::inbound::Inbound;
use super::stream::Stream;
use super::timing::RequestTimer;
use crate::platform;

/// Times the reads of one connection.
pub(super) struct ReadTimer {
    wakeup: Arc<Wakeup>,
    /// `wakeup`, as a waker.
    waker: Waker,
    /// Whether the last poll found no input.
    is_waiting: bool,
}

impl ReadTimer {
    pub(super) fn new() -> ReadTimer {
        let wakeup = Arc::new(Wakeup::default());
        ReadTimer { waker: Waker::from(Arc::clone(&wakeup)), wakeup, is_waiting: false }
    }

    /// Like [`Inbound::read`], and adds the input's wait to the queue time of `request`.
    pub(super) async fn read(
        &mut self,
        inbound: &mut Inbound,
        stream: &mut Stream,
        request: &mut RequestTimer,
    ) -> io::Result<usize> {
        if !request.is_enabled() {
            return inbound.read(stream).await;
        }
        let initialize = stream.needs_initialized_buffer();
        let mut stream =
            TimedStream { reads: self, stream, request, begun_at: Some(Instant::now()) };
        inbound.read_with(&mut stream, initialize).await
    }
}

/// A waker that notes the time before it wakes the task.
#[derive(Default)]
struct Wakeup(Mutex<WakeupState>);

#[derive(Default)]
struct WakeupState {
    task: Option<Waker>,
    woken_at: Option<Instant>,
}

impl Wakeup {
    /// Sets the task to wake, and returns the time of the first wake-up since the last call.
    fn register(&self, task: &Waker) -> Option<Instant> {
        let mut state = self.0.lock();
        if !state.task.as_ref().is_some_and(|kept| kept.will_wake(task)) {
            state.task = Some(task.clone());
        }
        state.woken_at.take()
    }
}

impl Wake for Wakeup {
    fn wake(self: Arc<Self>) {
        let task = {
            let mut state = self.0.lock();
            state.woken_at.get_or_insert_with(Instant::now);
            state.task.take()
        };
        if let Some(task) = task {
            task.wake();
        }
    }
}

struct TimedStream<'a> {
    reads: &'a mut ReadTimer,
    stream: &'a mut Stream,
    request: &'a mut RequestTimer,
    /// Stands for the time of the first poll, because preparing the buffer is not a wait.
    begun_at: Option<Instant>,
}

impl AsyncRead for TimedStream<'_> {
    fn poll_read(
        self: Pin<&mut Self>,
        context: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        let TimedStream { reads, stream, request, begun_at } = self.get_mut();
        let woken_at = reads.wakeup.register(context.waker());
        let polled_at = begun_at.take().unwrap_or_else(Instant::now);
        let mut received_at = None;
        let context = &mut Context::from_waker(&reads.waker);
        let poll = stream.poll_read_timestamped(context, buffer, &mut received_at);
        let was_waiting = std::mem::replace(&mut reads.is_waiting, poll.is_pending());
        // A TLS stream stays pending after it has read part of a record.
        if poll.is_pending() && received_at.is_none() {
            request.skip_to(polled_at);
            return poll;
        }
        // With neither time, input that the first poll finds was there before it.
        let arrived_at = woken_at.into_iter().chain(received_at).min();
        if let Some(arrived_at) = arrived_at.or(was_waiting.then_some(polled_at)) {
            request.skip_to(arrived_at);
        }
        let waited = request.end_phase_at(Some(polled_at));
        request.times.queue += waited;
        // Copying and decrypting are not a wait.
        request.skip_to(Instant::now());
        poll
    }
}

/// Reads once, and returns the byte count and the kernel's receive timestamp, if it has one.
pub(super) fn receive(
    socket: BorrowedFd<'_>,
    buffer: &mut [u8],
) -> Result<(usize, Option<Instant>), Errno> {
    let (read, timestamp) = platform::current().receive(socket, buffer)?;
    // The timestamp is wall-clock time. If that clock is stepped, the request's timer still bounds
    // the wait.
    let age = timestamp.map(|at| SystemTime::now().duration_since(at).unwrap_or_default());
    Ok((read, age.and_then(|age| Instant::now().checked_sub(age))))
}

/// Like the socket's own `poll_read`, with the same number of system calls. Sets `received_at` if
/// the input has a timestamp. Initializes whatever part of `buffer` is not yet initialized.
pub(super) fn poll_receive(
    socket: &TcpStream,
    context: &mut Context<'_>,
    buffer: &mut ReadBuf<'_>,
    received_at: &mut Option<Instant>,
) -> Poll<io::Result<()>> {
    loop {
        ready!(socket.poll_read_ready(context))?;
        let room = buffer.initialize_unfilled();
        let mut received = None;
        let result = socket.try_io(Interest::READABLE, || {
            let (read, _) = *received.insert(receive(socket.as_fd(), room)?);
            // A short read has drained the socket. `WouldBlock` clears the readiness, which saves
            // the call that would find no input.
            if 0 < read && read < room.len() { Err(Errno::AGAIN.into()) } else { Ok(()) }
        });
        if let Some((read, at)) = received {
            buffer.advance(read);
            *received_at = at;
            return Poll::Ready(Ok(()));
        }
        if !result.as_ref().is_err_and(|error| error.kind() == io::ErrorKind::WouldBlock) {
            return Poll::Ready(result);
        }
    }
}

#[cfg(test)]
mod tests;
