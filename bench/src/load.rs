//! The load generator: one thread that pipelines requests over many connections. Requests are
//! encoded once and only their correlation id is patched, so the generator's cost is mostly system
//! calls and is the same for every server.

use std::collections::VecDeque;
use std::io::{ErrorKind, Read, Write};
use std::net::TcpStream;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, bail, ensure};
use bytes::{Buf, BytesMut};
use protocol::frame::{decode_response, encode_request, request_header};
use protocol::{RequestBody, ResponseBody};
use rustix::event::{PollFd, PollFlags, Timespec, poll};

use crate::machine;

/// Position of the correlation id in a frame, after the size, API key and version.
pub const CORRELATION_AT: usize = 4 + 2 + 2;
/// Initial size of the receive buffer.
const READ_BYTES: usize = 256 * 1024;
const POLL_LIMIT: Duration = Duration::from_millis(100);
const RESPONSE_TIMEOUT: Duration = Duration::from_secs(30);

/// Checks a response, optionally replaces the next request, and returns the payload size in bytes.
pub type OnResponse = Box<dyn FnMut(ResponseBody, &mut Vec<u8>) -> Result<usize>>;

/// A connection that repeats one request, or several in turn.
pub struct Connection {
    stream: TcpStream,
    request: Vec<u8>,
    /// The other requests of the rotation, next one first.
    rotation: VecDeque<Vec<u8>>,
    api_key: protocol::ApiKey,
    version: i16,
    depth: usize,
    /// When the next request is due, and the time between requests. Without it, each is due at once.
    schedule: Option<(Instant, Duration)>,
    on_response: OnResponse,
    /// Bytes already written of a partially sent request.
    sending: Option<usize>,
    in_flight: VecDeque<(i32, Instant)>,
    correlation_id: i32,
    inbound: BytesMut,
}

/// The result of one load run.
#[derive(Default)]
pub struct Outcome {
    /// Duration of the measurement.
    pub took: Duration,
    /// Responses received.
    pub responses: u64,
    /// Payload bytes transferred.
    pub bytes: u64,
    /// CPU time of all nodes during the measurement.
    pub cpu: Duration,
    /// The time from when each request was due until its response.
    pub latencies: Vec<Duration>,
}

impl Outcome {
    /// Throughput in units of 10^6 bytes per second.
    pub fn megabytes_per_second(&self) -> f64 {
        self.bytes as f64 / 1e6 / self.took.as_secs_f64()
    }

    /// Responses per second.
    pub fn per_second(&self) -> f64 {
        self.responses as f64 / self.took.as_secs_f64()
    }
}

/// Sorts `values` and returns a quantile; `fraction` is between 0 and 1.
pub fn quantile(values: &mut [Duration], fraction: f64) -> Duration {
    values.sort_unstable();
    let at = (values.len() as f64 * fraction) as usize;
    values.get(at.min(values.len().saturating_sub(1))).copied().unwrap_or_default()
}

/// Encodes a request with its size prefix and correlation id 0.
pub fn frame(version: i16, body: &RequestBody) -> Result<Vec<u8>> {
    let header = request_header(body.api_key(), version, 0, Some("benchmark"));
    Ok(protocol::join_parts(encode_request(header, body)?)?.to_vec())
}

impl Connection {
    /// Opens a connection that keeps `depth` requests in flight.
    pub fn connect(
        address: &str,
        version: i16,
        body: &RequestBody,
        depth: usize,
        on_response: OnResponse,
    ) -> Result<Connection> {
        let stream = TcpStream::connect(address)?;
        stream.set_nodelay(true)?;
        stream.set_nonblocking(true)?;
        Ok(Connection {
            stream,
            request: frame(version, body)?,
            rotation: VecDeque::new(),
            api_key: body.api_key(),
            version,
            depth,
            schedule: None,
            on_response,
            sending: None,
            in_flight: VecDeque::with_capacity(depth),
            correlation_id: 0,
            inbound: BytesMut::with_capacity(READ_BYTES),
        })
    }

    /// Adds a request of the same API to the rotation.
    pub fn rotate_with(&mut self, body: &RequestBody) -> Result<()> {
        self.rotation.push_back(frame(self.version, body)?);
        Ok(())
    }

    /// When the next request is due, if the pipeline has room for it.
    fn next_due(&self) -> Option<Instant> {
        let has_room = self.sending.is_none() && self.in_flight.len() < self.depth;
        has_room.then(|| self.schedule.map_or_else(Instant::now, |(due, _)| due))
    }

    /// Writes the requests that are due, until the pipeline or the socket buffer is full.
    fn send(&mut self) -> Result<()> {
        loop {
            let done = match (self.sending, self.next_due()) {
                (Some(done), _) => done,
                (None, Some(due)) if self.schedule.is_none() || due <= Instant::now() => {
                    self.schedule = self.schedule.map(|(_, interval)| (due + interval, interval));
                    if let Some(next) = self.rotation.pop_front() {
                        self.rotation.push_back(std::mem::replace(&mut self.request, next));
                    }
                    self.correlation_id = self.correlation_id.wrapping_add(1);
                    let id = self.correlation_id.to_be_bytes();
                    self.request[CORRELATION_AT..CORRELATION_AT + 4].copy_from_slice(&id);
                    self.in_flight.push_back((self.correlation_id, due));
                    0
                }
                (None, _) => return Ok(()),
            };
            self.sending = Some(done);
            match self.stream.write(&self.request[done..]) {
                Ok(written) if done + written == self.request.len() => self.sending = None,
                Ok(written) => self.sending = Some(done + written),
                Err(error) if error.kind() == ErrorKind::WouldBlock => return Ok(()),
                Err(error) => return Err(error.into()),
            }
        }
    }

    /// Reads once and processes every complete response.
    fn receive(&mut self, outcome: &mut Outcome) -> Result<()> {
        let held = self.inbound.len();
        let missing = self.frame_bytes().map_or(0, |whole| whole.saturating_sub(held));
        let room = missing.clamp(64 * 1024, 4 * 1024 * 1024);
        // Responses are dropped before the next read, so this reuses the allocation.
        self.inbound.reserve(room);
        self.inbound.resize(held + room, 0);
        let read = self.stream.read(&mut self.inbound[held..]);
        self.inbound.truncate(held + *read.as_ref().unwrap_or(&0));
        match read {
            Ok(0) => bail!("the broker closed the connection"),
            Err(error) if error.kind() == ErrorKind::WouldBlock => return Ok(()),
            Err(error) => return Err(error.into()),
            Ok(_) => {}
        }
        while let Some(whole) = self.frame_bytes().filter(|whole| *whole <= self.inbound.len()) {
            let mut frame = self.inbound.split_to(whole);
            frame.advance(4);
            let (id, sent) =
                self.in_flight.pop_front().context("received a response without a request")?;
            let response = decode_response(frame.freeze(), id, self.api_key, self.version)?;
            outcome.latencies.push(sent.elapsed());
            outcome.responses += 1;
            outcome.bytes += (self.on_response)(response, &mut self.request)? as u64;
        }
        Ok(())
    }

    fn frame_bytes(&self) -> Option<usize> {
        let prefix = self.inbound.first_chunk::<4>()?;
        Some(4 + usize::try_from(i32::from_be_bytes(*prefix)).unwrap_or(0))
    }
}

/// Makes the connections take turns to send `per_second` requests in all. A request that must wait
/// for room in its pipeline keeps its due time, so a stall counts against every request it delays.
pub fn pace(connections: &mut [Connection], per_second: f64) {
    let (start, gap) = (Instant::now(), Duration::from_secs_f64(1.0 / per_second));
    let interval = gap * connections.len() as u32;
    for (turn, connection) in (0..).zip(connections) {
        connection.schedule = Some((start + gap * turn, interval));
    }
}

/// Applies load for `duration`, after an unmeasured warm-up. `pids` are the servers' processes.
pub fn run(
    pids: &[u32],
    mut connections: Vec<Connection>,
    warm_up: Duration,
    duration: Duration,
) -> Result<Outcome> {
    let mut discarded = Outcome::default();
    drive(&mut connections, warm_up, &mut discarded)?;
    let mut outcome = Outcome::default();
    let cpu_time = || pids.iter().copied().map(machine::cpu_time).sum::<Result<Duration>>();
    let (cpu, started) = (cpu_time()?, Instant::now());
    drive(&mut connections, duration, &mut outcome)?;
    outcome.took = started.elapsed();
    outcome.cpu = cpu_time()?.saturating_sub(cpu);
    Ok(outcome)
}

fn drive(connections: &mut [Connection], duration: Duration, outcome: &mut Outcome) -> Result<()> {
    let end = Instant::now() + duration;
    for connection in &mut *connections {
        connection.send()?;
    }
    let mut ready: Vec<PollFlags> = Vec::new();
    while Instant::now() < end {
        ready.clear();
        let mut polled: Vec<PollFd<'_>> = connections
            .iter()
            .map(|connection| {
                let write = connection.sending.map_or(PollFlags::empty(), |_| PollFlags::OUT);
                PollFd::new(&connection.stream, PollFlags::IN | write)
            })
            .collect();
        let due = connections.iter().filter_map(Connection::next_due).min();
        let wait = due.map_or(POLL_LIMIT, |due| due.saturating_duration_since(Instant::now()));
        let timeout = Timespec::try_from(wait.min(POLL_LIMIT))?;
        match poll(&mut polled, Some(&timeout)) {
            Ok(_) | Err(rustix::io::Errno::INTR) => {}
            Err(error) => return Err(error.into()),
        }
        ready.extend(polled.iter().map(PollFd::revents));
        for (connection, events) in connections.iter_mut().zip(&ready) {
            if events.intersects(PollFlags::IN | PollFlags::HUP | PollFlags::ERR) {
                connection.receive(outcome)?;
            }
            connection.send()?;
            if let Some((_, sent)) = connection.in_flight.front() {
                ensure!(sent.elapsed() < RESPONSE_TIMEOUT, "no response for {RESPONSE_TIMEOUT:?}");
            }
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use std::net::TcpListener;

    use protocol::messages::ApiVersionsRequest;

    use super::*;

    #[test]
    fn a_paced_request_waits_until_it_is_due_and_keeps_that_time_if_it_is_late() {
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        let address = listener.local_addr().unwrap().to_string();
        let request = RequestBody::from(ApiVersionsRequest::default());
        let connect = || Connection::connect(&address, 0, &request, 2, Box::new(|_, _| Ok(0)));
        let mut connections = [connect().unwrap(), connect().unwrap()];
        let sent = |connection: &mut Connection| {
            connection.send().unwrap();
            Vec::from_iter(connection.in_flight.iter().map(|(_, due)| *due))
        };

        pace(&mut connections, 1.0 / 4096.0);
        let (start, interval) = connections[0].schedule.unwrap();
        assert_eq!(interval, Duration::from_secs(2 * 4096));
        assert_eq!(connections.each_mut().map(sent), [vec![start], vec![]]);

        let interval = Duration::from_millis(1);
        let overdue = start - 10 * interval;
        connections[1].schedule = Some((overdue, interval));
        assert_eq!(sent(&mut connections[1]), [overdue, overdue + interval]);
    }
}
