//! The supervisor's end of the agent links; [`broker::host::agent`] is the nodes' end.
//!
//! Each start of a node gets a new random token, which both authenticates and identifies it.

mod journal;
#[cfg(test)]
mod tests;

use std::collections::BTreeMap;
use std::fmt;
use std::net::{Ipv4Addr, SocketAddr};
use std::sync::{Arc, mpsc};
use std::time::Duration;

use anyhow::{Context, Result, anyhow};
use broker::host::agent::link::{
    Call, Connection, Handler, Link, LinkDriver, LinkError, Request, decode, encode,
};
use broker::host::agent::{ADDRESS_KEY, PUBLISH, State, TOKEN_KEY};
use parking_lot::Mutex;
use serde::Serialize;
use serde::de::DeserializeOwned;
use tokio::net::TcpStream;
use tokio::runtime::Runtime;

use crate::runtime::shut_down_runtime;
use crate::spec::Settings;
use crate::thread::{accept_all, listen_on, single_worker_runtime};
use crate::{NodeId, running_time};

const MAX_TOKEN_BYTES: usize = 64;
/// Time allowed for a new connection to send its token.
const HANDSHAKE_TIMEOUT: Duration = Duration::from_secs(5);
/// Time allowed for a running node to apply published state.
const PUBLISH_TIMEOUT: Duration = Duration::from_secs(10);
/// A publisher checks this often whether the node that it waits for has become frozen.
const FROZEN_POLL_INTERVAL: Duration = Duration::from_millis(50);

#[derive(Default)]
struct Peer {
    /// The token of the node's latest start.
    token: Option<String>,
    link: Option<Link>,
    is_frozen: bool,
}

/// The links to a cluster's nodes. Cheap to clone. Its methods block, and work on any thread.
#[derive(Clone)]
pub(crate) struct Agents {
    address: SocketAddr,
    peers: Arc<Mutex<BTreeMap<NodeId, Peer>>>,
    /// The published values. Locked only while `peers` is.
    state: Arc<Mutex<State>>,
    handlers: Arc<Mutex<BTreeMap<&'static str, Handler<NodeId>>>>,
    journals: Arc<journal::Journals>,
}

impl fmt::Debug for Agents {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Agents").field("address", &self.address).finish_non_exhaustive()
    }
}

/// Accepts and drives the links until it is dropped.
#[derive(Debug)]
pub(crate) struct AgentServer {
    pub(crate) agents: Agents,
    runtime: Option<Runtime>,
}

impl AgentServer {
    pub(crate) fn start() -> Result<AgentServer> {
        let listener = std::net::TcpListener::bind((Ipv4Addr::LOCALHOST, 0))
            .context("cannot listen for agent links")?;
        let agents = Agents {
            address: listener.local_addr()?,
            peers: Arc::default(),
            state: Arc::default(),
            handlers: Arc::default(),
            journals: Arc::default(),
        };
        let runtime = single_worker_runtime("agent-links")?;
        let listener = listen_on(&runtime, listener)?;
        let acceptor = agents.clone();
        runtime.spawn(accept_all(listener, move |stream| acceptor.clone().drive(stream)));
        Ok(AgentServer { agents, runtime: Some(runtime) })
    }
}

impl Drop for AgentServer {
    fn drop(&mut self) {
        if let Some(runtime) = self.runtime.take() {
            shut_down_runtime(runtime);
        }
        // Handlers may hold the agents, which would be a reference cycle.
        let handlers = std::mem::take(&mut *self.agents.handlers.lock());
        drop(handlers);
    }
}

/// A request that was sent to a node.
struct InFlight {
    response: mpsc::Receiver<Result<String, LinkError>>,
    _call: Call,
}

impl InFlight {
    fn send(link: &Link, name: &str, body: &str) -> Result<InFlight, LinkError> {
        let (sender, response) = mpsc::channel();
        let call = link.request(name, body, Box::new(move |result| drop(sender.send(result))))?;
        Ok(InFlight { response, _call: call })
    }

    /// Waits until `timeout` after the running time `sent`.
    fn wait(self, sent: Duration, timeout: Duration) -> Result<String, LinkError> {
        loop {
            let left = (sent + timeout).saturating_sub(running_time::now());
            match self.response.recv_timeout(left) {
                Ok(response) => return response,
                Err(mpsc::RecvTimeoutError::Timeout) if !left.is_zero() => {}
                Err(_) => return Err(LinkError::Failed(format!("no response in {timeout:?}"))),
            }
        }
    }
}

impl Agents {
    /// Replaces the value of `key` on every node, now and after every restart. Returns once the
    /// running nodes have applied it. A node that is down gets it at startup, and a frozen one when
    /// it is thawed.
    pub(crate) fn publish_all(&self, key: &str, value: &impl Serialize) -> Result<()> {
        self.publish_encoded(key, encode(value).map_err(anyhow::Error::msg)?)
    }

    /// Sends a request to several nodes concurrently. It fails at once for a node that is frozen,
    /// down or not yet connected.
    pub(crate) fn call_all<Resp: DeserializeOwned>(
        &self,
        nodes: &[NodeId],
        name: &str,
        request: &impl Serialize,
        timeout: Duration,
    ) -> BTreeMap<NodeId, Result<Resp>> {
        let (body, sent) = (encode(request).map_err(LinkError::Failed), running_time::now());
        let send = |node| InFlight::send(&self.responsive_link(node)?, name, &body.clone()?);
        let calls: Vec<_> = nodes.iter().map(|node| (*node, send(*node))).collect();
        let finish = |call: Result<InFlight, LinkError>| {
            decode(&call?.wait(sent, timeout)?).map_err(anyhow::Error::msg)
        };
        calls.into_iter().map(|(node, call)| (node, finish(call))).collect()
    }

    /// Handles the nodes' requests named `name`, in arrival order. `handle` runs on the links'
    /// thread, so it must not block, publish or call.
    pub(crate) fn serve<Req: DeserializeOwned, Resp: Serialize>(
        &self,
        name: &'static str,
        handle: impl Fn(NodeId, Req) -> Result<Resp, String> + Send + Sync + 'static,
    ) {
        let handler: Handler<NodeId> =
            Arc::new(move |node, body| encode(&handle(node, decode(body)?)?));
        self.handlers.lock().insert(name, handler);
    }

    /// Returns the settings with which a node that is about to start can connect. Its previous
    /// token stops working.
    pub(crate) fn admit(&self, node: NodeId) -> Settings {
        let token = new_token();
        let mut peers = self.peers.lock();
        let peer = peers.entry(node).or_default();
        (peer.token, peer.link, peer.is_frozen) = (Some(token.clone()), None, false);
        [(ADDRESS_KEY.to_owned(), self.address.to_string()), (TOKEN_KEY.to_owned(), token)].into()
    }

    /// Uses the link to a remote node's host as the node's own, and sends it the published state.
    pub(crate) fn attach(&self, node: NodeId, link: Link, is_frozen: bool) {
        let mut peers = self.peers.lock();
        if let Ok(state) = encode(&*self.state.lock()) {
            drop(link.request(PUBLISH, &state, Box::new(drop)));
        }
        peers.insert(node, Peer { token: None, link: Some(link), is_frozen });
    }

    /// Ends the journal entries of a node that has stopped.
    pub(crate) fn on_link_closed(&self, node: NodeId) {
        self.journals.all().for_each(|journal| journal.on_node_stopped(node));
    }

    /// Records whether a node is frozen, so that nothing waits for its responses.
    pub(crate) fn set_frozen(&self, node: NodeId, is_frozen: bool) {
        if let Some(peer) = self.peers.lock().get_mut(&node) {
            peer.is_frozen = is_frozen;
        }
    }

    fn responsive_link(&self, node: NodeId) -> Result<Link, LinkError> {
        let error = match self.peers.lock().get(&node) {
            Some(Peer { is_frozen: true, .. }) => "the node is frozen",
            Some(Peer { link: Some(link), .. }) => return Ok(link.clone()),
            _ => "the node has not connected to its supervisor",
        };
        Err(LinkError::Failed(error.to_owned()))
    }

    fn publish_encoded(&self, key: &str, value: String) -> Result<()> {
        let change = State::from([(key.to_owned(), value)]);
        let body = encode(&change).map_err(anyhow::Error::msg)?;
        let (mut calls, sent) = (Vec::new(), running_time::now());
        // Sending under the lock keeps each node's changes in the order of the stored state.
        let peers = self.peers.lock();
        self.state.lock().extend(change);
        for (node, peer) in peers.iter() {
            let call = peer.link.as_ref().map(|link| InFlight::send(link, PUBLISH, &body));
            calls.extend(call.filter(|call| !peer.is_frozen || call.is_err()).map(|c| (*node, c)));
        }
        drop(peers);
        for (node, call) in calls {
            match call.and_then(|call| self.wait_unless_frozen(node, call, sent)) {
                Ok(()) | Err(LinkError::Closed) => {}
                Err(error) => return Err(anyhow!("cannot update {key} on node {node}: {error}")),
            }
        }
        Ok(())
    }

    /// Waits for a node to apply published state. A suspended host counts as frozen only after it
    /// has been silent for a while, which may be during this wait.
    fn wait_unless_frozen(
        &self,
        node: NodeId,
        call: InFlight,
        sent: Duration,
    ) -> Result<(), LinkError> {
        while running_time::now() < sent + PUBLISH_TIMEOUT {
            match call.response.recv_timeout(FROZEN_POLL_INTERVAL) {
                Err(mpsc::RecvTimeoutError::Timeout) => {}
                response => return response.unwrap_or(Err(LinkError::Closed)).map(drop),
            }
            if self.peers.lock().get(&node).is_some_and(|peer| peer.is_frozen) {
                return Ok(());
            }
        }
        call.wait(sent, PUBLISH_TIMEOUT).map(drop)
    }

    /// Authenticates a connection and drives it until it closes.
    async fn drive(self, stream: TcpStream) -> Option<()> {
        let mut connection = Connection::new(stream).ok()?;
        let (node, state, driver) = self.register(&read_token(&mut connection).await?)?;
        connection.write_line(&state).await.ok()?;
        let agents = self.clone();
        driver.run(connection, Box::new(move |request| agents.on_request(node, request))).await;
        self.on_link_closed(node);
        Some(())
    }

    /// Gives the token's owner a new link, which carries every change after the returned state.
    fn register(&self, token: &str) -> Option<(NodeId, String, LinkDriver)> {
        let mut peers = self.peers.lock();
        let is_owner = |peer: &Peer| peer.token.as_deref().is_some_and(|own| is_same(own, token));
        let (node, peer) = peers.iter_mut().find(|(_, peer)| is_owner(peer))?;
        let (link, driver) = Link::open();
        peer.link = Some(link);
        Some((*node, encode(&*self.state.lock()).ok()?, driver))
    }

    pub(crate) fn on_request(&self, node: NodeId, request: Request) {
        let handler = self.handlers.lock().get(request.name.as_str()).cloned();
        let result = match handler {
            Some(handler) => handler(node, &request.body),
            None => Err(format!("the supervisor cannot handle {:?}", request.name)),
        };
        request.respond(result);
    }
}

pub(crate) fn new_token() -> String {
    format!("{:032x}", rand::random::<u128>())
}

/// Reads the first line that a node sends.
pub(crate) async fn read_token(connection: &mut Connection) -> Option<String> {
    tokio::time::timeout(HANDSHAKE_TIMEOUT, connection.read_line(MAX_TOKEN_BYTES)).await.ok()?.ok()
}

/// Compares tokens in a time that does not depend on where they differ.
pub(crate) fn is_same(one: &str, other: &str) -> bool {
    let differences = one.bytes().zip(other.bytes()).fold(0, |bits, (a, b)| bits | (a ^ b));
    one.len() == other.len() && differences == 0
}
