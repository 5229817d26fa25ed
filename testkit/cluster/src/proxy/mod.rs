//! A fault proxy on the links between nodes: cuts and slows them, and holds back or loses messages by
//! their names. Frames that no fault names are copied as they are.
//!
//! How it knows who is at the other end:
//!
//! - **Control plane.** One entrance per ordered pair: every node is told addresses of its own for the
//!   controllers (`controller.quorum.voters`), so the address that is dialed says who dials and for whom.
//!   A node's way to the controller in its own process leads through the proxy too.
//! - **Data plane.** Brokers learn each other's addresses from the metadata, which is the same for all: one
//!   entrance per broker, which the broker advertises under the listener that brokers use. Who dials is
//!   said by the client id of the first request (`broker-3-fetcher-0`), as followers of Highwater and of
//!   Apache Kafka call themselves. The way on is dialed after that request.
//!
//! Clients do not come here: they know the brokers' own listeners. Links under TLS are decrypted in between
//! (`secure.rs`). The proxy has a runtime of its own; when it is dropped all its connections end.

mod connection;
mod faults;
mod http2;
mod kafka;
mod lane;
mod message;
mod secure;
mod switchboard;
#[cfg(test)]
mod tests;

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use anyhow::{Context, Result, bail, ensure};
use tokio::io::BufReader;
use tokio::net::{TcpListener, TcpStream};
use tokio::runtime::Runtime;
use tokio::sync::Semaphore;

use self::connection::{Ends, carry};
use self::secure::Stream;
use self::switchboard::Switchboard;
use super::NodeId;
use super::sessions::FollowerSession;

pub use faults::{Fault, FaultId, Harm, Way};
pub use message::{Message, Plane};
pub use secure::LinkTls;

/// Connections through one entrance at a time; the next ones are closed at once.
const MOST_CONNECTIONS: usize = 256;
/// How long accepting rests when the system has no more descriptors.
const ACCEPT_PAUSE: Duration = Duration::from_millis(100);
/// The longest latency of a slow link.
pub const LONGEST_LATENCY: Duration = Duration::from_secs(60);

/// See the head of this file.
#[derive(Debug)]
pub struct Proxy {
    /// `None` once it is being dropped.
    runtime: Option<Runtime>,
    faults: Faults,
}

/// Makes faults and ends them. Cheap to clone.
#[derive(Clone, Debug)]
pub struct Faults {
    board: Arc<Switchboard>,
}

impl Proxy {
    /// A proxy without entrances.
    ///
    /// # Errors
    /// When the system gives no threads.
    pub fn start() -> Result<Proxy> {
        let runtime = tokio::runtime::Builder::new_multi_thread()
            .worker_threads(1)
            .thread_name("fault-proxy")
            .enable_all()
            .build()?;
        let board = Arc::new(Switchboard::new());
        Ok(Proxy { runtime: Some(runtime), faults: Faults { board } })
    }

    /// The faults of its links.
    pub fn faults(&self) -> &Faults {
        &self.faults
    }

    /// An entrance to a broker for all other brokers; `address` is where it listens for them, under TLS
    /// where it is given.
    ///
    /// # Errors
    /// When there is no free port.
    pub fn to_broker(
        &self,
        target: NodeId,
        address: &str,
        tls: Option<LinkTls>,
    ) -> Result<SocketAddr> {
        let address = address.to_owned();
        self.open(Ends { plane: Plane::Data, dialer: None, target, address, tls })
    }

    /// An entrance to a controller for one node, under TLS where it is given.
    ///
    /// # Errors
    /// When there is no free port.
    pub fn to_controller(
        &self,
        from: NodeId,
        to: NodeId,
        address: &str,
        tls: Option<LinkTls>,
    ) -> Result<SocketAddr> {
        let address = address.to_owned();
        self.open(Ends { plane: Plane::Control, dialer: Some(from), target: to, address, tls })
    }

    fn open(&self, ends: Ends) -> Result<SocketAddr> {
        let runtime = self.runtime.as_ref().context("the proxy has ended")?;
        let listener = runtime.block_on(TcpListener::bind(("127.0.0.1", 0)))?;
        let address = listener.local_addr()?;
        runtime.spawn(accept(listener, self.faults.board.clone(), ends));
        Ok(address)
    }
}

impl Drop for Proxy {
    fn drop(&mut self) {
        if let Some(runtime) = self.runtime.take() {
            runtime.shutdown_background();
        }
    }
}

async fn accept(listener: TcpListener, board: Arc<Switchboard>, ends: Ends) {
    let places = Arc::new(Semaphore::new(MOST_CONNECTIONS));
    loop {
        match listener.accept().await {
            Ok((stream, _)) => {
                let Ok(place) = Arc::clone(&places).try_acquire_owned() else { continue };
                let (board, ends) = (board.clone(), ends.clone());
                tokio::spawn(async move {
                    let _place = place;
                    enter(stream, board, ends).await;
                });
            }
            Err(error) => {
                tracing::debug!(%error, "the proxy could not accept a connection");
                tokio::time::sleep(ACCEPT_PAUSE).await;
            }
        }
    }
}

/// Finds out who dials, and carries the connection.
async fn enter(stream: TcpStream, board: Arc<Switchboard>, mut ends: Ends) {
    // Fails only when the dialer has gone already.
    let _ = stream.set_nodelay(true);
    let stream: Stream = match &ends.tls {
        None => Box::new(stream),
        Some(tls) => match tls.accept(stream).await {
            Ok(stream) => stream,
            Err(error) => {
                let target = ends.target;
                return tracing::debug!(target, %error, "the proxy agrees on no keys with a dialer");
            }
        },
    };
    let (reads, writes) = tokio::io::split(stream);
    let mut reads = BufReader::new(reads);
    let mut first = None;
    if ends.plane == Plane::Data {
        match kafka::read_frame(&mut reads).await {
            Ok(Some(frame)) => {
                ends.dialer = kafka::dialer(&frame);
                first = Some(frame);
            }
            Ok(None) => return,
            Err(error) => {
                let target = ends.target;
                return tracing::debug!(target, %error, "the proxy does not understand a dialer");
            }
        }
    }
    carry(board, ends, first, reads, writes).await;
}

impl Faults {
    /// Puts a fault in force.
    ///
    /// # Errors
    /// For what no proxy can do: lose parts of streams, be slower than [`LONGEST_LATENCY`]; and for what would
    /// never meet a message.
    pub fn add(&self, way: Way, harm: Harm) -> Result<FaultId> {
        match harm {
            Harm::Drop(message @ (Message::Raft | Message::MetadataStream)) => bail!(
                "{message} goes on without end, so nothing can be missing in it: hold it, or cut the link"
            ),
            Harm::Cut | Harm::Slow { .. } if way.from.is_some() && way.from == way.to => {
                bail!("{way} is no link: name two different nodes")
            }
            Harm::Slow { latency, bytes_per_second } => {
                ensure!(latency <= LONGEST_LATENCY, "a latency of at most {LONGEST_LATENCY:?}");
                ensure!(bytes_per_second != Some(0), "0 bytes a second would be a cut");
            }
            Harm::Hold(message) | Harm::Drop(message) => {
                let Some(own) = message.plane() else {
                    bail!(
                        "no node sends {message} to another, and clients pass no proxy: \
                         to keep a client waiting, freeze its broker or hold Fetch"
                    );
                };
                ensure!(
                    way.plane.is_none_or(|asked| asked == own),
                    "{message} travels on the {own} plane only"
                );
            }
            Harm::Cut => {}
        }
        Ok(self.board.change(|table| table.add(way, harm)))
    }

    /// Cuts the link between two nodes, both ways.
    ///
    /// # Errors
    /// As [`Faults::add`].
    pub fn cut_both_ways(
        &self,
        one: NodeId,
        other: NodeId,
        plane: Option<Plane>,
    ) -> Result<[FaultId; 2]> {
        let way = |from, to| Way { from: Some(from), to: Some(to), plane };
        Ok([self.add(way(one, other), Harm::Cut)?, self.add(way(other, one), Harm::Cut)?])
    }

    /// Ends a fault. Messages that it held go on, in their order. Gives what it was.
    pub fn end(&self, id: FaultId) -> Option<Fault> {
        self.board.change(|table| table.end(id, false))
    }

    /// Ends a fault. Messages that it held are lost. Gives what it was.
    pub fn end_and_lose(&self, id: FaultId) -> Option<Fault> {
        self.board.change(|table| table.end(id, true))
    }

    /// Ends all faults that `which` takes; messages that were held go on. Gives how many they were.
    pub fn heal(&self, which: impl Fn(&Fault) -> bool) -> usize {
        self.board.change(|table| {
            let ended: Vec<Fault> = table.list().into_iter().filter(which).collect();
            for fault in &ended {
                table.end(fault.id, false);
            }
            ended.len()
        })
    }

    /// The faults in force, oldest first.
    pub fn list(&self) -> Vec<Fault> {
        self.board.with(|table| table.list())
    }

    /// A fault that is in force.
    pub fn get(&self, id: FaultId) -> Option<Fault> {
        self.board.with(|table| table.get(id))
    }

    /// Whether bytes from one node to another do not arrive.
    pub fn is_cut(&self, from: NodeId, to: NodeId, plane: Plane) -> bool {
        self.board.with(|table| table.is_cut(Some(from), Some(to), plane))
    }

    /// The session that a follower named when it last asked a leader through the proxy.
    pub fn follower_session(&self, follower: NodeId, leader: NodeId) -> Option<FollowerSession> {
        self.board.session(follower, leader)
    }

    /// How many connections there are: by who dialed (`None`: no node), to whom, on which plane.
    pub fn connections(&self) -> BTreeMap<(Option<NodeId>, NodeId, Plane), usize> {
        self.board.connections()
    }
}
