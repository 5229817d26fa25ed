//! A blocking connection to one broker.

use std::io::{self, ErrorKind, Read, Write};
use std::net::{TcpStream, ToSocketAddrs};
use std::time::{Duration, Instant};

use anyhow::{Context, Result, anyhow, ensure};
use bytes::Bytes;
use protocol::frame::{decode_response, encode_request, request_header};
use protocol::messages::fetch_response::PartitionData;
use protocol::messages::produce_response::PartitionProduceResponse;
use protocol::messages::{FetchRequest, MetadataResponse};
use protocol::{ApiKey, Request, RequestBody, ResponseBody, Uuid};
use security::sasl::Login;

use crate::tls::{ClientTls, Socket, explain_tls};
use crate::{
    ReadRecord, fetch_partition, fetch_request, list_offsets_request, metadata_request,
    produce_partition, produce_request, read_to_high_watermark, responses,
};

/// Largest accepted response.
const MAX_RESPONSE_BYTES: usize = 256 << 20;
/// A SASL listener closes the connection at the first request that needs authentication.
const SASL_HINT: &str = "; if the listener requires SASL, set security.protocol, sasl.mechanism \
                         and sasl.jaas.config";

/// A blocking connection to one broker. It never retries, and returns Kafka error codes as the
/// broker sent them.
#[derive(Debug)]
pub struct Client {
    stream: Socket,
    correlation_id: i32,
    pub(crate) client_id: String,
    /// If the SASL session expires, when and how to authenticate again.
    pub(crate) renewal: Option<(Instant, Login)>,
    /// Whether missing SASL settings are ruled out as the cause of a closed connection.
    pub(crate) is_admitted: bool,
}

/// Replaces the standard library's text for a failed read, and keeps its kind.
fn explain_read_error(error: io::Error, hint_if_closed: &str) -> io::Error {
    let message = match error.kind() {
        ErrorKind::UnexpectedEof | ErrorKind::ConnectionReset => {
            format!("the broker closed the connection{hint_if_closed}")
        }
        ErrorKind::WouldBlock | ErrorKind::TimedOut => "the broker did not respond in time".into(),
        _ => explain_tls(&error).unwrap_or_else(|| format!("cannot read the response: {error}")),
    };
    io::Error::new(error.kind(), message)
}

/// Tries each address of a host, since `localhost` may resolve to one that the broker did not bind.
fn connect_any(address: &str, timeout: Duration) -> Result<TcpStream> {
    let mut result = Err(anyhow!("{address} resolves to no address"));
    for resolved in
        address.to_socket_addrs().with_context(|| format!("cannot resolve {address}"))?
    {
        result = TcpStream::connect_timeout(&resolved, timeout)
            .with_context(|| format!("cannot connect to {address}"));
        if result.is_ok() {
            break;
        }
    }
    result
}

impl Client {
    /// Connects to `host:port`. `timeout` applies to connecting and to each read and write.
    pub fn connect(address: &str, timeout: Duration) -> Result<Client> {
        Self::connect_over(address, timeout, None)
    }

    /// Like [`Client::connect`], optionally over TLS.
    pub fn connect_over(
        address: &str,
        timeout: Duration,
        tls: Option<&ClientTls>,
    ) -> Result<Client> {
        let stream = connect_any(address, timeout)?;
        stream.set_nodelay(true)?;
        stream.set_read_timeout(Some(timeout))?;
        stream.set_write_timeout(Some(timeout))?;
        let stream = match tls {
            None => Socket::Plain(stream),
            Some(tls) => {
                let host = address.rsplit_once(':').map_or(address, |(host, _)| host);
                tls.connect(host, stream).with_context(|| format!("cannot connect to {address}"))?
            }
        };
        Ok(Client::over(stream))
    }

    /// Wraps a connected plaintext socket, keeping its options.
    pub fn from_stream(stream: TcpStream) -> Client {
        Client::over(Socket::Plain(stream))
    }

    fn over(stream: Socket) -> Client {
        Client {
            stream,
            correlation_id: 0,
            client_id: crate::CLIENT_ID.to_owned(),
            renewal: None,
            is_admitted: false,
        }
    }

    /// Changes the timeout of each read and write.
    pub fn set_timeout(&mut self, timeout: Duration) -> Result<()> {
        let stream = match &self.stream {
            Socket::Plain(stream) => stream,
            Socket::Tls(stream) => stream.get_ref(),
        };
        stream.set_read_timeout(Some(timeout))?;
        Ok(stream.set_write_timeout(Some(timeout))?)
    }

    /// Sets the `client.id` of later requests. The default is [`crate::CLIENT_ID`].
    #[must_use]
    pub fn with_client_id(self, client_id: &str) -> Client {
        Client { client_id: client_id.to_owned(), ..self }
    }

    /// Marks later requests as Highwater's own, which client faults never affect.
    #[must_use]
    pub fn internal(self) -> Client {
        self.with_client_id(crate::INTERNAL_CLIENT_ID)
    }

    /// Sends a request with the given API version and waits for its response.
    pub fn call<R: Request>(&mut self, version: i16, request: R) -> Result<R::Response> {
        Ok(self.exchange(version, request.into())?.try_into()?)
    }

    /// The non-generic part of [`Client::call`], compiled once for all request types.
    pub(crate) fn exchange(&mut self, version: i16, request: RequestBody) -> Result<ResponseBody> {
        self.renew_session()?;
        let key = request.api_key();
        let correlation_id = self.send(version, request)?;
        self.receive_body(key, version, correlation_id)
    }

    /// Whether a response has begun to arrive, or the connection has ended. Always false over TLS,
    /// where the data could be part of the handshake.
    pub fn is_readable(&self) -> bool {
        let Socket::Plain(stream) = &self.stream else { return false };
        let peeked = stream.set_nonblocking(true).and_then(|()| stream.peek(&mut [0]));
        let would_block = peeked.is_err_and(|error| error.kind() == ErrorKind::WouldBlock);
        stream.set_nonblocking(false).is_err() || !would_block
    }

    /// Reads the response to an earlier [`Client::send`]. Fails if another response arrives first.
    pub fn receive<R: Request>(
        &mut self,
        version: i16,
        correlation_id: i32,
    ) -> Result<R::Response> {
        Ok(self.receive_body(R::KEY, version, correlation_id)?.try_into()?)
    }

    /// Like [`Client::receive`], for an API that is known only at run time.
    pub fn receive_body(
        &mut self,
        key: ApiKey,
        version: i16,
        correlation_id: i32,
    ) -> Result<ResponseBody> {
        let needs_login =
            !matches!(key, ApiKey::ApiVersions | ApiKey::SaslHandshake | ApiKey::SaslAuthenticate);
        let hint = if needs_login && !self.is_admitted { SASL_HINT } else { "" };
        let frame = self.read_frame_with(hint)?;
        self.is_admitted |= needs_login;
        Ok(decode_response(frame, correlation_id, key, version)?)
    }

    /// Sends a request without waiting for the response. Returns the correlation id.
    pub fn send(&mut self, version: i16, request: RequestBody) -> Result<i32> {
        self.correlation_id += 1;
        let header =
            request_header(request.api_key(), version, self.correlation_id, Some(&self.client_id));
        // Use one write: with TCP_NODELAY, each part would become its own packet.
        self.stream.write_all(&protocol::join_parts(encode_request(header, &request)?)?)?;
        self.stream.flush()?;
        Ok(self.correlation_id)
    }

    /// Sends raw bytes, for testing malformed requests.
    pub fn send_raw(&mut self, parts: &[&[u8]]) -> Result<()> {
        self.stream.write_all(&parts.concat())?;
        self.stream.flush()?;
        Ok(())
    }

    /// Reads one response frame and strips the size prefix.
    pub fn read_frame(&mut self) -> Result<Bytes> {
        self.read_frame_with("")
    }

    fn read_frame_with(&mut self, hint_if_closed: &str) -> Result<Bytes> {
        let mut size = [0; 4];
        self.stream
            .read_exact(&mut size)
            .map_err(|error| explain_read_error(error, hint_if_closed))?;
        let size = usize::try_from(i32::from_be_bytes(size)).context("negative response size")?;
        ensure!(
            size <= MAX_RESPONSE_BYTES,
            "response of {size} bytes: the peer is not a Kafka broker, or the listener requires TLS"
        );
        let mut frame = vec![0; size];
        self.stream.read_exact(&mut frame).map_err(|error| explain_read_error(error, ""))?;
        Ok(frame.into())
    }

    /// Returns whether reading a byte hits end of stream or an error. A read timeout counts as an
    /// error.
    pub fn is_closed(&mut self) -> bool {
        matches!(self.stream.read(&mut [0]), Ok(0) | Err(_))
    }

    /// Returns this broker's metadata for all topics.
    pub fn metadata(&mut self) -> Result<MetadataResponse> {
        self.call(12, metadata_request(None))
    }

    /// Returns a topic's id. Fails if this broker does not know the topic.
    pub fn topic_id(&mut self, topic: &str) -> Result<Uuid> {
        let metadata = self.metadata()?;
        let found = metadata.topics.iter().find(|known| known.name.as_deref() == Some(topic));
        Ok(found.with_context(|| format!("unknown topic {topic}"))?.topic_id)
    }

    /// Produces one batch and returns the partition's response, which may carry an error code.
    pub fn produce(
        &mut self,
        topic: &str,
        partition: i32,
        acks: i16,
        batch: Bytes,
        timeout: Duration,
    ) -> Result<PartitionProduceResponse> {
        let request = produce_request(topic, partition, acks, batch, timeout);
        produce_partition(self.call(12, request)?)
    }

    /// Fetches from one partition as an ordinary consumer, without a session.
    pub fn fetch(&mut self, topic: &str, partition: i32, offset: i64) -> Result<PartitionData> {
        self.fetch_with(12, fetch_request(topic, partition, offset), topic)
    }

    /// Sends a single-partition fetch and returns that partition's data. Fails on a top-level
    /// error.
    pub fn fetch_with(
        &mut self,
        version: i16,
        request: FetchRequest,
        topic: &str,
    ) -> Result<PartitionData> {
        let response = self.call(version, request)?;
        fetch_partition(response).with_context(|| format!("cannot fetch {topic}"))
    }

    /// Looks up an offset by timestamp (-1 for latest, -2 for earliest). Returns the error code and
    /// offset.
    pub fn list_offset(&mut self, topic: &str, partition: i32, time: i64) -> Result<(i16, i64)> {
        let request = list_offsets_request(topic, partition, -1, time);
        responses::of_list_offsets(self.exchange(7, request.into())?)
    }

    /// Reads everything from `offset` to the high watermark.
    pub fn read_all(
        &mut self,
        topic: &str,
        partition: i32,
        offset: i64,
    ) -> Result<Vec<ReadRecord>> {
        read_to_high_watermark(topic, partition, offset, |at| self.fetch(topic, partition, at))
    }
}
