//! One process of the produce floor.

use std::fs::File;
use std::io::{Read, Write};
use std::net::{TcpListener, TcpStream};
use std::os::unix::fs::FileExt;
use std::path::Path;
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use broker::network::{NetworkSettings, SENDFILE_MIN_BYTES};
use protocol::ApiKey;
use protocol::messages::ProduceResponse;
use protocol::messages::produce_response::TopicProduceResponse;
use rustix::event::{PollFd, PollFlags, poll};
use rustix::net::{SendFlags, send, sockopt};

use crate::compare::NODES;
use crate::compare::requests::PRODUCE_VERSION;
use crate::load::CORRELATION_AT;

/// The partitions that a node leads.
const LED: usize = 2;
/// About the size of a follower's Fetch request, and of a response without its records.
const FETCH_BYTES: usize = 112;
/// Where both hold a number for each partition: the fetch offset, or the size of the records.
const NUMBERS_AT: usize = 8;
const INBOUND_BYTES: usize = 1 << 20;
/// Sends block, so two nodes with full socket buffers would otherwise wait for each other forever.
const SEND_TIMEOUT: Duration = Duration::from_secs(10);

struct Log {
    file: File,
    end: u64,
}

enum Role {
    /// Has sent nothing yet, or is a producer. Its requests name the partitions in turn.
    Producer {
        turn: usize,
        delayed: Option<Delayed>,
    },
    Follower {
        offsets: [u64; LED],
        is_delayed: bool,
    },
    Leader {
        replicas: [Log; LED],
    },
}

/// A produce request that waits for the followers.
struct Delayed {
    correlation_id: [u8; 4],
    end: u64,
}

struct Peer {
    stream: TcpStream,
    inbound: Vec<u8>,
    /// The part of `inbound` that has been read and not yet handled.
    unread: std::ops::Range<usize>,
    role: Role,
}

/// Prints its address, reads a line with those of all nodes, and serves until its input closes.
pub fn serve(directory: &Path, batch_bytes: usize) -> Result<()> {
    let listener = TcpListener::bind("127.0.0.1:0")?;
    let own = listener.local_addr()?.to_string();
    println!("{own}");
    let mut addresses = String::new();
    std::io::stdin().read_line(&mut addresses)?;
    std::thread::spawn(|| {
        let _ = std::io::stdin().read(&mut [0]);
        std::process::exit(0);
    });
    let mut peers = Vec::new();
    for (index, address) in addresses.split_whitespace().enumerate().filter(|it| it.1 != own) {
        let role = Role::Leader { replicas: logs(directory, &format!("replica-{index}"))? };
        let mut leader = Peer::new(TcpStream::connect(address)?, role)?;
        leader.stream.write_all(&fetch_message([0; LED], 0))?;
        peers.push(leader);
    }
    let (mut led, mut response) = (logs(directory, "led")?, produce_response()?);
    let mut outbound = Vec::new();
    loop {
        receive(&listener, &mut peers)?;
        for peer in peers.iter_mut().filter(|it| !matches!(it.role, Role::Producer { .. })) {
            peer.handle_frame(&mut led, batch_bytes)?;
        }
        let high_watermarks = high_watermarks(&peers);
        for peer in &mut peers {
            if let Role::Producer { turn, delayed } = &mut peer.role
                && let Some(done) = delayed.take_if(|it| it.end <= high_watermarks[*turn])
            {
                response[4..8].copy_from_slice(&done.correlation_id);
                // A producer may leave at any time, which the next read reports.
                let _ = peer.stream.write_all(&response);
                *turn = (*turn + 1) % LED;
            }
            peer.handle_frame(&mut led, batch_bytes)?;
        }
        peers.iter_mut().try_for_each(|peer| peer.complete_fetch(&led, &mut outbound))?;
    }
}

/// Waits for input, and reads once from each peer that has some and no whole frame yet.
fn receive(listener: &TcpListener, peers: &mut Vec<Peer>) -> Result<()> {
    let wanted = |peer: &Peer| if peer.has_frame() { PollFlags::empty() } else { PollFlags::IN };
    let mut polled: Vec<_> = peers.iter().map(|it| PollFd::new(&it.stream, wanted(it))).collect();
    polled.push(PollFd::new(listener, PollFlags::IN));
    rustix::io::retry_on_intr(|| poll(&mut polled, None))?;
    let ready: Vec<bool> = polled.iter().map(|it| !it.revents().is_empty()).collect();
    let mut is_ready = ready.iter();
    peers.retain_mut(|peer| is_ready.next() != Some(&true) || peer.read());
    if is_ready.next() == Some(&true) {
        peers.push(Peer::new(listener.accept()?.0, Role::Producer { turn: 0, delayed: None })?);
    }
    Ok(())
}

fn high_watermarks(peers: &[Peer]) -> [u64; LED] {
    let followers = peers.iter().filter_map(|peer| match peer.role {
        Role::Follower { offsets, .. } => Some(offsets),
        _ => None,
    });
    let is_complete = followers.clone().count() == NODES - 1;
    let lowest = |at: usize| followers.clone().map(|it| it[at]).min().filter(|_| is_complete);
    std::array::from_fn(|at| lowest(at).unwrap_or(0))
}

impl Peer {
    fn new(stream: TcpStream, role: Role) -> Result<Peer> {
        stream.set_nodelay(true)?;
        stream.set_write_timeout(Some(SEND_TIMEOUT))?;
        if let Some(bytes) = NetworkSettings::default().send_buffer_bytes {
            sockopt::set_socket_send_buffer_size(&stream, bytes)?;
        }
        Ok(Peer { stream, inbound: vec![0; INBOUND_BYTES], unread: 0..0, role })
    }

    /// Reads once, and returns whether the connection is still open.
    fn read(&mut self) -> bool {
        if self.unread.is_empty() || self.unread.end > INBOUND_BYTES / 2 {
            self.inbound.copy_within(self.unread.clone(), 0);
            self.unread = 0..self.unread.len();
        }
        let read = self.stream.read(&mut self.inbound[self.unread.end..]).unwrap_or(0);
        self.unread.end += read;
        read > 0
    }

    /// The size of the next frame, if all of it has been read.
    fn frame_bytes(&self) -> Option<usize> {
        let prefix = self.inbound[self.unread.clone()].first_chunk()?;
        Some(4 + u32::from_be_bytes(*prefix) as usize).filter(|whole| *whole <= self.unread.len())
    }

    fn has_frame(&self) -> bool {
        self.frame_bytes().is_some()
    }

    /// Handles the next frame, unless a produce request is in progress.
    fn handle_frame(&mut self, led: &mut [Log; LED], batch_bytes: usize) -> Result<()> {
        let is_muted = matches!(self.role, Role::Producer { delayed: Some(_), .. });
        let Some(whole) = self.frame_bytes().filter(|_| !is_muted) else { return Ok(()) };
        let frame = &self.inbound[self.unread.start..][..whole];
        self.unread.start += whole;
        match &mut self.role {
            Role::Leader { replicas } => {
                let mut records = &frame[FETCH_BYTES..];
                for (replica, size) in replicas.iter_mut().zip(numbers(frame)) {
                    replica.append(records.split_off(..size as usize).context("a short frame")?)?;
                }
                self.stream.write_all(&fetch_message(replicas.each_ref().map(|it| it.end), 0))?;
            }
            Role::Producer { turn, delayed }
                if frame[4..6] != ApiKey::Fetch.to_i16().to_be_bytes() =>
            {
                led[*turn].append(&frame[whole - batch_bytes..])?;
                let correlation_id = frame[CORRELATION_AT..][..4].try_into()?;
                *delayed = Some(Delayed { correlation_id, end: led[*turn].end });
            }
            role => *role = Role::Follower { offsets: numbers(frame), is_delayed: true },
        }
        Ok(())
    }

    /// Answers a delayed fetch if there are records for it. Like a broker, it copies short regions.
    fn complete_fetch(&mut self, led: &[Log; LED], outbound: &mut Vec<u8>) -> Result<()> {
        let Role::Follower { offsets, is_delayed: is_delayed @ true } = &mut self.role else {
            return Ok(());
        };
        let sizes: [u64; LED] = std::array::from_fn(|at| led[at].end - offsets[at]);
        if sizes == [0; LED] {
            return Ok(());
        }
        *is_delayed = false;
        outbound.clear();
        outbound.extend(fetch_message(sizes, sizes.iter().sum()));
        for (log, mut offset) in led.iter().zip(*offsets) {
            let (held, size) = (outbound.len(), (log.end - offset) as usize);
            if size < SENDFILE_MIN_BYTES {
                outbound.resize(held + size, 0);
                log.file.read_exact_at(&mut outbound[held..], offset)?;
                continue;
            }
            ensure!(
                held == 0 || send(&self.stream, outbound, SendFlags::MORE)? == held,
                "timed out"
            );
            outbound.clear();
            while offset < log.end {
                let left = (log.end - offset) as usize;
                rustix::fs::sendfile(&self.stream, &log.file, Some(&mut offset), left)?;
            }
        }
        Ok(self.stream.write_all(outbound)?)
    }
}

impl Log {
    fn append(&mut self, records: &[u8]) -> Result<()> {
        self.file.write_all_at(records, self.end)?;
        self.end += records.len() as u64;
        Ok(())
    }
}

fn logs(directory: &Path, name: &str) -> Result<[Log; LED]> {
    let create = |index| File::create_new(directory.join(format!("{name}-{index}")));
    Ok([create(0)?, create(1)?].map(|file| Log { file, end: 0 }))
}

/// A Fetch request, or the start of a response with `records` more bytes.
fn fetch_message(numbers: [u64; LED], records: u64) -> [u8; FETCH_BYTES] {
    let mut message = [0; FETCH_BYTES];
    message[..4].copy_from_slice(&(FETCH_BYTES as u32 - 4 + records as u32).to_be_bytes());
    message[4..6].copy_from_slice(&ApiKey::Fetch.to_i16().to_be_bytes());
    message[NUMBERS_AT..][..8 * LED].copy_from_slice(numbers.map(u64::to_be_bytes).as_flattened());
    message
}

fn numbers(message: &[u8]) -> [u64; LED] {
    let (numbers, _) = message[NUMBERS_AT..].as_chunks();
    std::array::from_fn(|at| u64::from_be_bytes(numbers[at]))
}

/// A successful response for one partition, with correlation id 0.
fn produce_response() -> Result<Vec<u8>> {
    let partition_responses = vec![Default::default()];
    let topic = TopicProduceResponse { partition_responses, ..Default::default() };
    let body = ProduceResponse { responses: vec![topic], ..Default::default() }.into();
    let parts = protocol::frame::encode_response(0, ApiKey::Produce, PRODUCE_VERSION, &body)?;
    Ok(protocol::join_parts(parts)?.to_vec())
}
