//! The node's end of the agent link: a private loopback connection to the supervisor of a test
//! cluster, which carries the node's own view, trace events, the client journal, and client, disk
//! and tier faults. It exists only if `highwater.agent.address` is set, and network faults do not
//! affect it.
//!
//! The node sends its token, and the supervisor responds with the state that it has published for
//! the node. This happens before the node opens its disks, so a restarted node starts with its
//! faults active. From then on, either side sends requests.

mod expiry;
mod journal;
pub mod link;
pub(crate) mod tier;
mod trace;
mod view;

use std::collections::BTreeMap;
use std::io;
use std::sync::Arc;
use std::time::Duration;

use controller::tasks::TaskGroup;
use parking_lot::Mutex;
use replication::trace::TraceSink;
use serde::Serialize;
use serde::de::DeserializeOwned;
use tokio::net::TcpStream;
use tokio::sync::oneshot;
use tokio::task::JoinHandle;

pub use self::expiry::EXPIRE;
pub(super) use self::expiry::serve_expiry;
pub use self::journal::JOURNAL;
pub(super) use self::journal::attach_journal;
use self::link::{Connection, Handler, Link, MAX_BODY_BYTES, Request, decode, encode};
use self::trace::TraceQueue;
pub use self::trace::{StreamedEvent, TRACE, TraceBatch};
pub(super) use self::view::serve_view;
pub use self::view::{CONTENTS, GROUPS, PARTITION, PartitionReport, PartitionRequest};
use crate::config::BrokerConfig;

/// The configuration key of the supervisor's address.
pub const ADDRESS_KEY: &str = "highwater.agent.address";
/// The configuration key of the secret that identifies the node to its supervisor.
pub const TOKEN_KEY: &str = "highwater.agent.token";
/// The request that replaces the values of some keys of the [`State`].
pub const PUBLISH: &str = "publish";
/// The request for a [`crate::core::view::NodeView`]. Its argument is whether to include internal
/// topics.
pub const VIEW: &str = "view";

/// The values that the supervisor has published for a node, by key. Each value is JSON text.
pub type State = BTreeMap<String, String>;

/// Time allowed for a handshake, or for the supervisor's response to a request.
const TIMEOUT: Duration = Duration::from_secs(5);
/// A handshake is retried because it also times out if the node is frozen in the middle of it.
const HANDSHAKE_ATTEMPTS: usize = 3;

type Subscriber = Box<dyn Fn(&str) -> Result<(), String> + Send>;

#[derive(Default)]
struct Registry {
    state: State,
    subscribers: Vec<(&'static str, Subscriber)>,
    handlers: BTreeMap<&'static str, Handler<()>>,
}

/// A node's link to its supervisor. Cheap to clone.
///
/// Callbacks must hold the broker weakly, because killing an in-process node waits until the broker
/// is freed.
#[derive(Clone)]
pub struct Agent {
    link: Link,
    registry: Arc<Mutex<Registry>>,
}

/// Keeps an [`Agent`] connected until it is dropped.
pub struct AgentTask {
    agent: Agent,
    task: JoinHandle<Option<()>>,
    trace: Arc<TraceQueue>,
    trace_task: JoinHandle<Option<()>>,
}

impl AgentTask {
    /// Connects to the supervisor, if one is configured. If it cannot be reached, the node logs a
    /// warning and runs without it.
    pub async fn connect(config: &BrokerConfig) -> Option<AgentTask> {
        Self::connect_with(&config.properties).await
    }

    pub(super) async fn connect_with(properties: &BTreeMap<String, String>) -> Option<AgentTask> {
        let address = properties.get(ADDRESS_KEY).filter(|address| !address.is_empty())?;
        let token = properties.get(TOKEN_KEY).map_or("", String::as_str);
        let mut cause = String::new();
        for _ in 0..HANDSHAKE_ATTEMPTS {
            match tokio::time::timeout(TIMEOUT, handshake(address, token)).await {
                Ok(Ok((connection, state))) => return Some(Self::spawn(connection, state)),
                Ok(Err(error)) => cause = error.to_string(),
                Err(_) => cause = format!("no response within {TIMEOUT:?}"),
            }
        }
        tracing::warn!(
            "cannot connect to the supervisor at {address} ({cause}); running without fault \
             injection. Only a supervisor should set {ADDRESS_KEY} and {TOKEN_KEY}"
        );
        None
    }

    fn spawn(connection: Connection, state: State) -> AgentTask {
        let (link, driver) = Link::open();
        let registry = Arc::new(Mutex::new(Registry { state, ..Registry::default() }));
        let agent = Agent { link, registry };
        let receiver = agent.clone();
        let on_request = Box::new(move |request| receiver.on_request(request));
        let task = TaskGroup::current().spawn("the agent link", async move {
            let error = driver.run(connection, on_request).await;
            tracing::debug!(%error, "the agent link closed");
        });
        let (trace, trace_task) = TraceQueue::start(&agent);
        AgentTask { agent, task, trace, trace_task }
    }

    /// Returns a sink that streams events to the supervisor, if it listens, and forwards them.
    pub(super) fn trace_sink(&self, next: Arc<dyn TraceSink>) -> Arc<dyn TraceSink> {
        self.trace.sink(next)
    }

    /// The link.
    pub fn agent(&self) -> &Agent {
        &self.agent
    }
}

impl Drop for AgentTask {
    fn drop(&mut self) {
        self.task.abort();
        self.trace_task.abort();
        // Callbacks may hold the agent, which would be a reference cycle.
        let callbacks = std::mem::take(&mut *self.agent.registry.lock());
        drop(callbacks);
    }
}

async fn handshake(address: &str, token: &str) -> io::Result<(Connection, State)> {
    let mut connection = Connection::new(TcpStream::connect(address).await?)?;
    connection.write_line(token).await?;
    let state = decode(&connection.read_line(MAX_BODY_BYTES).await?).map_err(io::Error::other)?;
    Ok((connection, state))
}

impl Agent {
    /// Calls `apply` with the value published under `key`: before returning if there is one, and
    /// after each change. `apply` must not block, subscribe or serve.
    pub fn subscribe<T: DeserializeOwned>(
        &self,
        key: &'static str,
        apply: impl Fn(T) + Send + 'static,
    ) {
        let subscriber: Subscriber = Box::new(move |value| decode(value).map(&apply));
        let mut registry = self.registry.lock();
        if let Some(Err(error)) = registry.state.get(key).map(|value| subscriber(value)) {
            tracing::error!("cannot apply the supervisor's {key}: {error}");
        }
        registry.subscribers.push((key, subscriber));
    }

    /// Handles the supervisor's requests named `name`. `handle` runs on a thread that may block.
    pub fn serve<Req: DeserializeOwned, Resp: Serialize>(
        &self,
        name: &'static str,
        handle: impl Fn(Req) -> Result<Resp, String> + Send + Sync + 'static,
    ) {
        let handler: Handler<()> = Arc::new(move |(), body| encode(&handle(decode(body)?)?));
        self.registry.lock().handlers.insert(name, handler);
    }

    /// Sends a request to the supervisor and waits for its response.
    ///
    /// # Errors
    /// The supervisor is gone, returns an error, or does not respond within 5 seconds.
    pub async fn call<Resp: DeserializeOwned>(
        &self,
        name: &str,
        request: &(impl Serialize + Sync),
    ) -> Result<Resp, String> {
        decode(&self.call_encoded(name, &encode(request)?).await?)
    }

    async fn call_encoded(&self, name: &str, body: &str) -> Result<String, String> {
        let (sender, response) = oneshot::channel();
        let on_response = Box::new(move |result| drop(sender.send(result)));
        let _call = self.link.request(name, body, on_response).map_err(|e| e.to_string())?;
        match tokio::time::timeout(TIMEOUT, response).await {
            Ok(Ok(result)) => result.map_err(|error| error.to_string()),
            _ => Err(format!("the supervisor did not respond within {TIMEOUT:?}")),
        }
    }

    fn on_request(&self, request: Request) {
        if request.name == PUBLISH {
            let applied = self.apply(&request.body);
            return request.respond(applied.and_then(|()| encode(&())));
        }
        let handler = self.registry.lock().handlers.get(request.name.as_str()).cloned();
        let Some(handler) = handler else {
            let error = format!("the node is starting, or cannot handle {:?}", request.name);
            return request.respond(Err(error));
        };
        let group = TaskGroup::current();
        tokio::task::spawn_blocking(move || {
            let result = group.run("an agent request", || handler((), &request.body));
            request.respond(result.unwrap_or_else(|failure| Err(failure.to_string())));
        });
    }

    fn apply(&self, changes: &str) -> Result<(), String> {
        let mut registry = self.registry.lock();
        for (key, value) in decode::<State>(changes)? {
            let subscribers = registry.subscribers.iter().filter(|(wanted, _)| *wanted == key);
            for (_, subscriber) in subscribers {
                subscriber(&value)?;
            }
            registry.state.insert(key, value);
        }
        Ok(())
    }
}
