//! The transport of the agent link: named requests and their responses, in both directions, over
//! one TCP connection. Each message is two lines of JSON, a header and a body.

use std::collections::BTreeMap;
use std::io;
use std::sync::Arc;

use parking_lot::Mutex;
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use tokio::io::{AsyncBufReadExt, AsyncReadExt, AsyncWriteExt, BufReader};
use tokio::net::TcpStream;
use tokio::net::tcp::{OwnedReadHalf, OwnedWriteHalf};
use tokio::sync::mpsc;

/// The size limit of a message body.
pub const MAX_BODY_BYTES: usize = 64 << 20;
const MAX_HEADER_BYTES: usize = 64 << 10;
/// Messages that may wait for a peer that does not read. Further ones are rejected.
const MAX_QUEUED_MESSAGES: usize = 4096;

/// The reason why a request has no response.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum LinkError {
    /// The peer is gone.
    #[error("the agent link is closed")]
    Closed,
    /// The request could not be sent, or the peer returned an error.
    #[error("{0}")]
    Failed(String),
}

/// Receives the body of a response. Runs on the link's task, so it must not block.
pub type OnResponse = Box<dyn FnOnce(Result<String, LinkError>) + Send>;

/// Turns the body of a request into the body of its response.
pub type Handler<Context> = Arc<dyn Fn(Context, &str) -> Result<String, String> + Send + Sync>;

/// Serializes a message body.
///
/// # Errors
/// The value has no JSON form.
pub fn encode<T: Serialize + ?Sized>(value: &T) -> Result<String, String> {
    serde_json::to_string(value).map_err(|error| format!("cannot encode an agent message: {error}"))
}

/// Parses a message body.
///
/// # Errors
/// The body does not match the type.
pub fn decode<T: DeserializeOwned>(body: &str) -> Result<T, String> {
    serde_json::from_str(body).map_err(|error| {
        format!("invalid agent message ({error}); run the nodes with the supervisor's version")
    })
}

#[derive(Serialize, Deserialize)]
struct Header {
    id: u64,
    /// Set in requests only.
    name: Option<String>,
    /// Set in failed responses only.
    error: Option<String>,
}

/// A connection that carries lines.
#[derive(Debug)]
pub struct Connection {
    reader: BufReader<OwnedReadHalf>,
    writer: OwnedWriteHalf,
}

impl Connection {
    /// Wraps a connected socket.
    ///
    /// # Errors
    /// The socket has already failed.
    pub fn new(stream: TcpStream) -> io::Result<Self> {
        stream.set_nodelay(true)?;
        let (reader, writer) = stream.into_split();
        Ok(Self { reader: BufReader::new(reader), writer })
    }

    /// Reads a line of the handshake.
    ///
    /// # Errors
    /// The connection closes, or the line is longer than `max_bytes`.
    pub async fn read_line(&mut self, max_bytes: usize) -> io::Result<String> {
        read_line(&mut self.reader, max_bytes).await
    }

    /// Writes a line of the handshake.
    ///
    /// # Errors
    /// The connection is closed.
    pub async fn write_line(&mut self, line: &str) -> io::Result<()> {
        self.writer.write_all(format!("{line}\n").as_bytes()).await
    }
}

async fn read_line(reader: &mut BufReader<OwnedReadHalf>, max_bytes: usize) -> io::Result<String> {
    let mut line = String::new();
    reader.take(max_bytes as u64 + 1).read_line(&mut line).await?;
    match line.pop() {
        Some('\n') => Ok(line),
        _ if line.len() >= max_bytes => Err(io::Error::other("the message is too large")),
        _ => Err(io::Error::new(io::ErrorKind::UnexpectedEof, "the peer closed the connection")),
    }
}

#[derive(Default)]
struct Calls {
    next_id: u64,
    waiting: BTreeMap<u64, OnResponse>,
    is_closed: bool,
}

/// One end of a link. Cheap to clone, and no method waits for the peer.
#[derive(Clone)]
pub struct Link {
    outbox: mpsc::Sender<String>,
    calls: Arc<Mutex<Calls>>,
}

impl Link {
    /// Creates a link. Messages are queued until its driver runs.
    pub fn open() -> (Link, LinkDriver) {
        let (outbox, queued) = mpsc::channel(MAX_QUEUED_MESSAGES);
        let link = Link { outbox, calls: Arc::default() };
        (link.clone(), LinkDriver { link, queued })
    }

    /// Sends a request. `on_response` is called at most once, and not after the returned call has
    /// been dropped.
    ///
    /// # Errors
    /// The link is closed, its queue is full or the body is too large.
    pub fn request(
        &self,
        name: &str,
        body: &str,
        on_response: OnResponse,
    ) -> Result<Call, LinkError> {
        let mut calls = self.calls.lock();
        if calls.is_closed {
            return Err(LinkError::Closed);
        }
        calls.next_id += 1;
        let id = calls.next_id;
        self.send(&Header { id, name: Some(name.to_owned()), error: None }, body)?;
        calls.waiting.insert(id, on_response);
        Ok(Call { id, calls: self.calls.clone() })
    }

    fn send(&self, header: &Header, body: &str) -> Result<(), LinkError> {
        check_size(body).map_err(LinkError::Failed)?;
        let header = encode(header).map_err(LinkError::Failed)?;
        self.outbox.try_send(format!("{header}\n{body}\n")).map_err(|error| match error {
            mpsc::error::TrySendError::Closed(_) => LinkError::Closed,
            mpsc::error::TrySendError::Full(_) => {
                LinkError::Failed("the peer is not reading from the agent link".to_owned())
            }
        })
    }
}

fn check_size(body: &str) -> Result<(), String> {
    match body.len() {
        ..=MAX_BODY_BYTES => Ok(()),
        bytes => Err(format!("an agent message of {bytes} bytes exceeds {MAX_BODY_BYTES}")),
    }
}

/// A request in flight. Dropping it discards the response.
#[must_use]
pub struct Call {
    id: u64,
    calls: Arc<Mutex<Calls>>,
}

impl Drop for Call {
    fn drop(&mut self) {
        self.calls.lock().waiting.remove(&self.id);
    }
}

/// A request from the peer.
pub struct Request {
    /// The kind of request.
    pub name: String,
    /// Its argument, as JSON.
    pub body: String,
    id: u64,
    link: Link,
}

impl Request {
    /// Sends the response, unless the peer is gone or has stopped reading.
    pub fn respond(self, result: Result<String, String>) {
        let (body, error) = match result.and_then(|body| check_size(&body).map(|()| body)) {
            Ok(body) => (body, None),
            Err(error) => ("null".to_owned(), Some(error)),
        };
        let _ = self.link.send(&Header { id: self.id, name: None, error }, &body);
    }
}

/// Moves a link's messages. Dropping it closes the link and fails the requests in flight.
pub struct LinkDriver {
    link: Link,
    queued: mpsc::Receiver<String>,
}

impl LinkDriver {
    /// Runs until the connection fails, and returns the cause. `on_request` gets the peer's
    /// requests in order, and must not block.
    pub async fn run(
        mut self,
        connection: Connection,
        on_request: Box<dyn Fn(Request) + Send + Sync>,
    ) -> io::Error {
        let Connection { mut reader, mut writer } = connection;
        let (link, queued) = (&self.link, &mut self.queued);
        let write = async {
            while let Some(message) = queued.recv().await {
                if let Err(error) = writer.write_all(message.as_bytes()).await {
                    return error;
                }
            }
            io::ErrorKind::BrokenPipe.into()
        };
        let read = async {
            loop {
                if let Err(error) = receive(link, &mut reader, &*on_request).await {
                    return error;
                }
            }
        };
        tokio::select! {
            error = write => error,
            error = read => error,
        }
    }
}

async fn receive(
    link: &Link,
    reader: &mut BufReader<OwnedReadHalf>,
    on_request: &(dyn Fn(Request) + Send + Sync),
) -> io::Result<()> {
    let header = read_line(reader, MAX_HEADER_BYTES).await?;
    let Header { id, name, error } = decode(&header).map_err(io::Error::other)?;
    let body = read_line(reader, MAX_BODY_BYTES).await?;
    if let Some(name) = name {
        on_request(Request { name, body, id, link: link.clone() });
        return Ok(());
    }
    let on_response = link.calls.lock().waiting.remove(&id);
    if let Some(on_response) = on_response {
        on_response(error.map_or(Ok(body), |error| Err(LinkError::Failed(error))));
    }
    Ok(())
}

impl Drop for LinkDriver {
    fn drop(&mut self) {
        let waiting = {
            let mut calls = self.link.calls.lock();
            calls.is_closed = true;
            std::mem::take(&mut calls.waiting)
        };
        waiting.into_values().for_each(|on_response| on_response(Err(LinkError::Closed)));
    }
}
