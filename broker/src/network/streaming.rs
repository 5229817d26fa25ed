//! Dedicated threads for connections that fetch large responses back to back, and for single
//! responses of several megabytes.
//!
//! An async task repeatedly fills the socket, waits for readiness and is polled again. With several
//! bulk readers that cycle takes a third of the CPU time, which a thread blocking in `sendfile`
//! avoids. A connection gets a thread only while another is also streaming, because a single reader
//! is served faster by its task.
//!
//! The thread serves only requests that complete inline. The connection returns to its task when a
//! request is delayed or none arrives promptly. A stalled reader keeps its thread until it times
//! out; beyond [`MAX_THREADS`], connections stay on their tasks.
//!
//! On an in-process node, the thread passes the node's gate before each request and each send.

use std::io;
use std::net::TcpStream;
use std::os::fd::AsFd;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::{Duration, Instant};

use fetcher::host::run_blocking;
use protocol::messages::ResponseBody;
use protocol::{Part, parts_len};
use rustix::io::Errno;
use tokio::runtime::{Handle, RuntimeFlavor};

use super::arrival::receive;
use super::close_reason::CloseReason;
use super::connection::{Call, Connection};
use super::request_slot::Outcome;
use super::stream::Stream;
use super::writer::{Sent, send_parts_blocking};

/// A response is large if `sendfile` sent at least this much of it.
const LARGE_RESPONSE_BYTES: u64 = 256 * 1024;
/// A response of this size repays the move to a thread by itself.
const BULK_RESPONSE_BYTES: usize = 4 * 1024 * 1024;
/// Consecutive large responses after which a connection counts as streaming.
const STREAK: u32 = 4;
/// How long a thread waits for the next request.
const NEXT_REQUEST_TIMEOUT: Duration = Duration::from_millis(5);
/// Maximum time one send may block before checking for shutdown.
const SEND_TIMEOUT: Duration = Duration::from_secs(1);
const MAX_THREADS: usize = 32;

/// Server-wide counts of streaming connections and their threads.
#[derive(Debug, Default)]
pub(super) struct Streams {
    streaming: AtomicUsize,
    threads: AtomicUsize,
}

impl Streams {
    /// Waits for the threads of connections that are stopping, which an abort cannot interrupt. They
    /// notice within two [`SEND_TIMEOUT`]s, unless a fault has frozen them.
    pub(super) async fn await_threads(&self) {
        let deadline = Instant::now() + 3 * SEND_TIMEOUT;
        while self.threads.load(Ordering::Relaxed) > 0 && Instant::now() < deadline {
            tokio::time::sleep(NEXT_REQUEST_TIMEOUT).await;
        }
    }
}

/// Counts the consecutive large responses of one connection.
#[derive(Debug)]
pub(super) struct Streak {
    streams: Arc<Streams>,
    length: u32,
}

impl Streak {
    pub(super) fn new(streams: &Arc<Streams>) -> Streak {
        Streak { streams: Arc::clone(streams), length: 0 }
    }

    /// Records a response that sent `file_bytes` with `sendfile`.
    pub(super) fn record(&mut self, file_bytes: u64) {
        if file_bytes < LARGE_RESPONSE_BYTES {
            return self.end();
        }
        self.length = self.length.saturating_add(1);
        if self.length == STREAK {
            self.streams.streaming.fetch_add(1, Ordering::Relaxed);
        }
    }

    /// Resets the streak: the connection is not limited by its send rate.
    pub(super) fn end(&mut self) {
        if self.length >= STREAK {
            self.streams.streaming.fetch_sub(1, Ordering::Relaxed);
        }
        self.length = 0;
    }

    fn is_worth_a_thread(&self) -> bool {
        self.length >= STREAK && self.streams.streaming.load(Ordering::Relaxed) > 1
    }

    /// Acquires a thread permit if the connection qualifies and one is available.
    pub(super) fn thread(&self) -> Option<ThreadPermit> {
        self.is_worth_a_thread().then(|| self.acquire_thread())?
    }

    fn acquire_thread(&self) -> Option<ThreadPermit> {
        // `block_in_place` requires a multi-threaded runtime.
        if Handle::current().runtime_flavor() != RuntimeFlavor::MultiThread {
            return None;
        }
        let thread = ThreadPermit(Arc::clone(&self.streams));
        (self.streams.threads.fetch_add(1, Ordering::Relaxed) < MAX_THREADS).then_some(thread)
    }
}

impl Drop for Streak {
    fn drop(&mut self) {
        self.end();
    }
}

/// Permission to block one thread.
pub(super) struct ThreadPermit(Arc<Streams>);

impl Drop for ThreadPermit {
    fn drop(&mut self) {
        self.0.threads.fetch_sub(1, Ordering::Relaxed);
    }
}

impl Connection {
    /// Serves requests with blocking I/O. Returns the first one that the async task must complete.
    pub(super) fn serve_with_blocking_socket(
        &mut self,
    ) -> Result<Option<(Call, Option<Outcome>)>, CloseReason> {
        self.with_blocking_socket(Self::serve_blocking)
    }

    /// Sends an encoded response, on a thread if it is worth one.
    pub(super) async fn send(
        &mut self,
        parts: Vec<Part>,
        sent: &mut Sent,
    ) -> Result<(), CloseReason> {
        if let Stream::Plain(_) = &self.stream
            && parts_len(&parts) >= BULK_RESPONSE_BYTES
            && let Some(_thread) = self.streak.acquire_thread()
        {
            self.shared.counters.threads_lent.add(1);
            let send =
                |this: &mut Self, socket: &TcpStream| this.send_blocking(socket, parts, sent);
            return run_blocking(|| self.with_blocking_socket(send));
        }
        Ok(self.stream.send(parts, self.shared.max_idle, sent).await?)
    }

    fn with_blocking_socket<T>(
        &mut self,
        work: impl FnOnce(&mut Self, &TcpStream) -> Result<T, CloseReason>,
    ) -> Result<T, CloseReason> {
        // A registered socket would wake the runtime's I/O thread several times per response.
        let socket = self.stream.detach().map_err(CloseReason::Read)?;
        make_blocking(&socket).map_err(CloseReason::Read)?;
        let result = work(self, &socket);
        socket.set_nonblocking(true).map_err(CloseReason::Read)?;
        let socket = tokio::net::TcpStream::from_std(socket).map_err(CloseReason::Read)?;
        self.stream = Stream::Plain(socket);
        result
    }

    fn serve_blocking(
        &mut self,
        socket: &TcpStream,
    ) -> Result<Option<(Call, Option<Outcome>)>, CloseReason> {
        while self.streak.is_worth_a_thread() && !self.handle.slot.is_stopping() {
            if self.gate.as_ref().is_some_and(|gate| gate.pass().is_err()) {
                return Err(CloseReason::Killed);
            }
            let Some(frame) = self.inbound.take_frame()? else {
                // Only the async task can wait for the memory that a large frame needs.
                if self.inbound.large_frame_bytes().is_none() && self.read_blocking(socket)? {
                    continue;
                }
                self.streak.end();
                break;
            };
            let called = if self.admits(&frame) { self.call(&frame)? } else { None };
            let Some((call, outcome)) = called else {
                self.deferred = Some(frame);
                self.streak.end();
                break;
            };
            let Some(Outcome::Response(body)) = outcome else { return Ok(Some((call, outcome))) };
            self.respond_blocking(socket, call, &body)?;
        }
        Ok(None)
    }

    /// Reads once and returns whether data arrived in time. EOF is left to the async task.
    fn read_blocking(&mut self, socket: &TcpStream) -> Result<bool, CloseReason> {
        let mut bytes = [0; 4096];
        let received = receive(socket.as_fd(), &mut bytes);
        if self.timer.is_enabled() {
            // Without a timestamp, all the time in the call was spent waiting for the client.
            let received_at = received.ok().and_then(|(_, at)| at);
            self.timer.skip_to(received_at.unwrap_or_else(Instant::now));
        }
        match received {
            Ok((read, _)) => {
                self.inbound.take(&bytes[..read]);
                self.record_received(read);
                Ok(read > 0)
            }
            Err(Errno::AGAIN | Errno::INTR) => Ok(false),
            Err(error) => Err(CloseReason::Read(error.into())),
        }
    }

    fn respond_blocking(
        &mut self,
        socket: &TcpStream,
        mut call: Call,
        body: &ResponseBody,
    ) -> Result<(), CloseReason> {
        let mut sent = Sent::default();
        let result = call
            .pending
            .encode(body)
            .and_then(|parts| self.send_blocking(socket, parts, &mut sent));
        call.timer.times.send = call.timer.end_phase();
        self.end(call, Some(body), &sent);
        result
    }

    fn send_blocking(
        &self,
        socket: &TcpStream,
        parts: Vec<Part>,
        sent: &mut Sent,
    ) -> Result<(), CloseReason> {
        let limits = (self.shared.max_idle, SEND_TIMEOUT);
        let is_running = || !self.handle.slot.is_stopping();
        Ok(send_parts_blocking(socket, parts, limits, self.gate.as_ref(), sent, is_running)?)
    }
}

/// The timeouts have no effect once the socket is non-blocking again.
fn make_blocking(socket: &TcpStream) -> io::Result<()> {
    socket.set_read_timeout(Some(NEXT_REQUEST_TIMEOUT))?;
    socket.set_write_timeout(Some(SEND_TIMEOUT))?;
    socket.set_nonblocking(false)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn threads_are_used_only_with_several_streaming_readers() {
        let streams = Arc::new(Streams::default());
        let mut readers = [Streak::new(&streams), Streak::new(&streams)];
        for _ in 0..STREAK {
            readers[0].record(LARGE_RESPONSE_BYTES);
        }
        assert!(!readers[0].is_worth_a_thread(), "only one reader is streaming");
        for _ in 0..STREAK {
            assert!(!readers[1].is_worth_a_thread());
            readers[1].record(LARGE_RESPONSE_BYTES);
        }
        assert!(readers.iter().all(Streak::is_worth_a_thread));
        readers[0].record(LARGE_RESPONSE_BYTES - 1);
        assert!(!readers.iter().any(Streak::is_worth_a_thread));
        drop(readers);
        assert_eq!(streams.streaming.load(Ordering::Relaxed), 0);
    }
}
