//! The inter-broker connection: TCP or TLS, with one request in flight at a time.

use std::fmt;
use std::future::Future;
use std::io;
use std::pin::Pin;
use std::time::{Duration, Instant};

use bytes::{BufMut, Bytes, BytesMut};
use protocol::frame::{self, FrameError, SIZE_PREFIX_BYTES};
use protocol::{ApiKey, EncodeError, RequestBody, ResponseBody};
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt};
use tokio::net::TcpStream;

use crate::core::{FetcherRequest, FetcherResponse};
use crate::request::{FETCH_VERSION, LIST_OFFSETS_VERSION};

/// The initial read size, enough for the size prefix and a small response.
const FIRST_READ_BYTES: usize = 16 * 1024;

/// The reason a round trip failed. The fetcher backs off and then reconnects.
#[derive(Debug, thiserror::Error)]
pub enum RoundTripError {
    /// The metadata lacks the address.
    #[error("the leader's address is not known")]
    NoEndpoint,
    /// The connection attempt or the request timed out.
    #[error("timed out")]
    TimedOut,
    /// An I/O error on the connection.
    #[error(transparent)]
    Io(#[from] io::Error),
    /// The response could not be decoded.
    #[error(transparent)]
    Frame(#[from] FrameError),
    /// The request could not be encoded.
    #[error(transparent)]
    Encode(#[from] EncodeError),
    /// The response is for a different API.
    #[error("received a response for a different API")]
    WrongApi,
    /// Extra bytes followed the response frame.
    #[error("received unexpected bytes after the response")]
    Surplus,
}

/// A bidirectional byte stream, plaintext or TLS.
pub trait Wire: AsyncRead + AsyncWrite + Send + Unpin {}

impl<T: AsyncRead + AsyncWrite + Send + Unpin> Wire for T {}

/// A connection attempt in progress.
pub type Dialing<'a> = Pin<Box<dyn Future<Output = io::Result<Box<dyn Wire>>> + Send + 'a>>;

/// An attempt to open a [`Session`].
pub type Opening<'a> = Pin<Box<dyn Future<Output = io::Result<Session>> + Send + 'a>>;

/// A connector for TLS, SASL or both, supplied by the host.
pub trait Dial: fmt::Debug + Send + Sync {
    /// Connects to a broker and completes the handshakes.
    fn dial<'a>(&'a self, host: &'a str, port: u16) -> Dialing<'a>;

    /// Like [`Dial::dial`], and also reports how long the connection may be used.
    fn open<'a>(&'a self, host: &'a str, port: u16) -> Opening<'a> {
        Box::pin(async move { Ok(Session::new(self.dial(host, port).await?, None)) })
    }
}

/// A connection to a broker. One whose SASL session is about to expire is replaced, which costs a
/// follower nothing: its fetch session does not belong to a connection.
pub struct Session {
    stream: Box<dyn Wire>,
    renew_at: Option<Instant>,
}

impl Session {
    /// Wraps a connection that must be replaced after `renew_after`, if that is set.
    pub fn new(stream: Box<dyn Wire>, renew_after: Option<Duration>) -> Session {
        Session {
            stream,
            renew_at: renew_after.and_then(|after| Instant::now().checked_add(after)),
        }
    }

    /// Connects to a broker, through `dialer` if it is set.
    ///
    /// # Errors
    /// Fails if the connection or a handshake fails.
    pub async fn open(
        host: &str,
        port: u16,
        dialer: Option<&dyn Dial>,
    ) -> Result<Session, RoundTripError> {
        match dialer {
            Some(dialer) => Ok(dialer.open(host, port).await?),
            None => Ok(Session::new(connect(host, port, None).await?, None)),
        }
    }

    /// Whether another request may be sent.
    pub fn is_usable(&self) -> bool {
        self.renew_at.is_none_or(|at| Instant::now() < at)
    }

    /// The connection.
    pub fn stream(&mut self) -> &mut dyn Wire {
        &mut *self.stream
    }
}

/// Connects to a broker, over TLS if `tls` is set.
///
/// # Errors
/// Fails if the connection or the handshake fails.
pub async fn connect(
    host: &str,
    port: u16,
    tls: Option<&dyn Dial>,
) -> Result<Box<dyn Wire>, RoundTripError> {
    if let Some(tls) = tls {
        return Ok(tls.dial(host, port).await?);
    }
    let stream = TcpStream::connect((host, port)).await?;
    stream.set_nodelay(true)?;
    Ok(Box::new(stream))
}

/// Sends a fetcher request and reads its response.
pub(crate) async fn exchange(
    stream: &mut dyn Wire,
    request: FetcherRequest,
    correlation_id: i32,
    client_id: &str,
    max_frame_bytes: usize,
) -> Result<FetcherResponse, RoundTripError> {
    let (api_key, version, body) = match request {
        FetcherRequest::Fetch(fetch) => (ApiKey::Fetch, FETCH_VERSION, RequestBody::Fetch(fetch)),
        FetcherRequest::ListOffsets(list) => {
            (ApiKey::ListOffsets, LIST_OFFSETS_VERSION, RequestBody::ListOffsets(list))
        }
    };
    debug_assert_eq!(body.api_key(), api_key);
    let caller = Caller { client_id, correlation_id, max_frame_bytes };
    match send_request(stream, version, &body, caller).await? {
        ResponseBody::Fetch(fetch) => Ok(FetcherResponse::Fetch(fetch)),
        ResponseBody::ListOffsets(list) => Ok(FetcherResponse::ListOffsets(list)),
        _ => Err(RoundTripError::WrongApi),
    }
}

/// The header fields and response size limit for one request.
#[derive(Clone, Copy, Debug)]
pub struct Caller<'a> {
    /// `client.id` of the header.
    pub client_id: &'a str,
    /// The correlation id that the response must echo.
    pub correlation_id: i32,
    /// The maximum response size.
    pub max_frame_bytes: usize,
}

/// Sends a request of any API and reads its response.
///
/// # Errors
/// The connection must not be reused after an error.
pub async fn send_request(
    stream: &mut dyn Wire,
    version: i16,
    body: &RequestBody,
    caller: Caller<'_>,
) -> Result<ResponseBody, RoundTripError> {
    let api_key = body.api_key();
    let Caller { client_id, correlation_id, max_frame_bytes } = caller;
    let header = frame::request_header(api_key, version, correlation_id, Some(client_id));
    let bytes = protocol::join_parts(frame::encode_request(header, body)?)?;
    stream.write_all(&bytes).await?;
    stream.flush().await?;
    let frame = read_frame(stream, max_frame_bytes).await?;
    Ok(frame::decode_response(frame, correlation_id, api_key, version)?)
}

/// Reads one frame, which decoded messages slice without copying. Only one request is in flight, so
/// nothing follows the frame and a single read can return both the size and a small body.
async fn read_frame(stream: &mut dyn Wire, max_bytes: usize) -> Result<Bytes, RoundTripError> {
    let mut buffer = BytesMut::with_capacity(FIRST_READ_BYTES);
    let size = loop {
        if let Some(prefix) = buffer.first_chunk::<SIZE_PREFIX_BYTES>() {
            break frame::check_frame_size(*prefix, max_bytes)?;
        }
        read_some(stream, &mut buffer, FIRST_READ_BYTES).await?;
    };
    let frame_bytes = SIZE_PREFIX_BYTES + size;
    // Grow the buffer as data arrives, so that a bogus size cannot force a huge allocation.
    buffer.reserve(frame_bytes.min(16 * 1024 * 1024).saturating_sub(buffer.len()));
    while buffer.len() < frame_bytes {
        let missing = frame_bytes - buffer.len();
        if buffer.capacity() == buffer.len() {
            buffer.reserve(buffer.len().min(missing));
        }
        read_some(stream, &mut buffer, missing).await?;
    }
    if buffer.len() > frame_bytes {
        return Err(RoundTripError::Surplus);
    }
    Ok(buffer.freeze().split_off(SIZE_PREFIX_BYTES))
}

/// Reads between 1 and `at_most` bytes.
async fn read_some(
    stream: &mut dyn Wire,
    buffer: &mut BytesMut,
    at_most: usize,
) -> Result<(), RoundTripError> {
    match stream.read_buf(&mut buffer.limit(at_most)).await? {
        0 => Err(io::Error::from(io::ErrorKind::UnexpectedEof).into()),
        _ => Ok(()),
    }
}
