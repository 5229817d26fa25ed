//! A session with a real ZooKeeper, with the few requests that an ephemeral znode takes.

use std::io;
use std::time::Duration;

use broker::config::HostAndPort;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;
use tokio::time::timeout;

/// The timeout to request. It is how long a killed broker delays a replacement.
const SESSION_TIMEOUT_MS: i32 = 6000;
const IO_TIMEOUT: Duration = Duration::from_secs(2);
const MAX_RESPONSE_BYTES: u32 = 4096;

const CREATE: i32 = 1;
const EXISTS: i32 = 3;
const GET_DATA: i32 = 4;
const CLOSE_SESSION: i32 = -11;

const NO_NODE: i32 = -101;
const NODE_EXISTS: i32 = -110;
/// `NOAUTH`, `INVALIDACL`, `AUTHFAILED` and `SESSIONCLOSEDREQUIRESASLAUTH`.
const ACCESS_DENIED: [i32; 4] = [-102, -114, -115, -124];

const ALL_PERMISSIONS: i32 = 31;
/// Where `ephemeralOwner` is in a `Stat`.
const OWNER_OFFSET: usize = 44;

#[derive(Clone, Copy)]
pub(super) enum CreateMode {
    Persistent = 0,
    Ephemeral = 1,
}

/// An anonymous session. The request after a failed one reconnects, and resumes the session unless
/// it has expired. Errors are `PermissionDenied` if ZooKeeper requires credentials.
pub(super) struct Session {
    servers: Vec<HostAndPort>,
    stream: Option<TcpStream>,
    /// Zero until a server has assigned one.
    id: i64,
    password: [u8; 16],
    timeout: Duration,
    last_xid: i32,
}

impl Session {
    pub(super) fn new(servers: Vec<HostAndPort>) -> Session {
        let timeout = Duration::from_millis(SESSION_TIMEOUT_MS.unsigned_abs().into());
        Session { servers, stream: None, id: 0, password: [0; 16], timeout, last_xid: 0 }
    }

    pub(super) fn id(&self) -> i64 {
        self.id
    }

    /// The session timeout that the server has granted.
    pub(super) fn timeout(&self) -> Duration {
        self.timeout
    }

    /// The session that owns a znode, zero for a persistent one, or `None` if it does not exist.
    pub(super) async fn owner(&mut self, path: &str) -> io::Result<Option<i64>> {
        let no_watch = vec![0];
        match self.call(EXISTS, &[sized(path.as_bytes()), no_watch].concat()).await? {
            (0, stat) => Ok(Some(i64::from_be_bytes(field(&stat, OWNER_OFFSET)?))),
            (NO_NODE, _) => Ok(None),
            (code, _) => Err(error(code, path)),
        }
    }

    /// Whether a znode exists and has exactly this data.
    pub(super) async fn has_data(&mut self, path: &str, data: &[u8]) -> io::Result<bool> {
        let no_watch = vec![0];
        match self.call(GET_DATA, &[sized(path.as_bytes()), no_watch].concat()).await? {
            (0, response) => Ok(response.starts_with(&sized(data))),
            (NO_NODE, _) => Ok(false),
            (code, _) => Err(error(code, path)),
        }
    }

    /// Creates a znode that is open to everyone, unless it exists.
    pub(super) async fn create(
        &mut self,
        path: &str,
        data: &[u8],
        mode: CreateMode,
    ) -> io::Result<()> {
        let acl = [int(1), int(ALL_PERMISSIONS), sized(b"world"), sized(b"anyone")].concat();
        let request = [sized(path.as_bytes()), sized(data), acl, int(mode as i32)].concat();
        match self.call(CREATE, &request).await? {
            (0 | NODE_EXISTS, _) => Ok(()),
            (code, _) => Err(error(code, path)),
        }
    }

    /// Ends the session, which deletes its ephemeral znodes.
    pub(super) async fn close(mut self) -> io::Result<()> {
        self.call(CLOSE_SESSION, &[]).await.map(drop)
    }

    /// Returns the response's error code and body.
    async fn call(&mut self, operation: i32, body: &[u8]) -> io::Result<(i32, Vec<u8>)> {
        let mut stream = match self.stream.take() {
            Some(stream) => stream,
            None => self.connect().await?,
        };
        // Negative ids are reserved.
        self.last_xid = self.last_xid % i32::MAX + 1;
        let request = [int(self.last_xid), int(operation), body.to_vec()].concat();
        let mut response = timeout(IO_TIMEOUT, exchange(&mut stream, &request)).await??;
        // The header has the request's id, a transaction id and the error code.
        let code = i32::from_be_bytes(field(&response, 12)?);
        self.stream = Some(stream);
        Ok((code, response.split_off(16)))
    }

    async fn connect(&mut self) -> io::Result<TcpStream> {
        let mut causes = Vec::new();
        for server in self.servers.clone() {
            let connected = timeout(IO_TIMEOUT, self.handshake(&server)).await;
            match connected.unwrap_or_else(|elapsed| Err(elapsed.into())) {
                Ok(stream) => return Ok(stream),
                Err(error) => causes.push(format!("{server}: {error}")),
            }
        }
        Err(io::Error::other(causes.join("; ")))
    }

    async fn handshake(&mut self, server: &HostAndPort) -> io::Result<TcpStream> {
        let mut stream = TcpStream::connect((server.host.as_str(), server.port)).await?;
        let (version, last_zxid, read_only) = (int(0), vec![0; 8], vec![0]);
        let session = [self.id.to_be_bytes().to_vec(), sized(&self.password)].concat();
        let request = [version, last_zxid, int(SESSION_TIMEOUT_MS), session, read_only].concat();
        // The response has the version, the timeout, the session id and the sized password.
        let response = exchange(&mut stream, &request).await?;
        let timeout_ms = i32::from_be_bytes(field(&response, 4)?);
        if timeout_ms <= 0 {
            (self.id, self.password) = (0, [0; 16]);
            return Err(io::Error::other("the session has expired"));
        }
        (self.id, self.password) =
            (i64::from_be_bytes(field(&response, 8)?), field(&response, 20)?);
        self.timeout = Duration::from_millis(timeout_ms.unsigned_abs().into());
        Ok(stream)
    }
}

async fn exchange(stream: &mut TcpStream, request: &[u8]) -> io::Result<Vec<u8>> {
    stream.write_all(&sized(request)).await?;
    let length = stream.read_u32().await?;
    if length > MAX_RESPONSE_BYTES {
        return Err(malformed());
    }
    let mut response = vec![0; length as usize];
    stream.read_exact(&mut response).await?;
    Ok(response)
}

fn int(value: i32) -> Vec<u8> {
    value.to_be_bytes().to_vec()
}

/// Prefixes a string, a buffer or a frame with its length.
fn sized(bytes: &[u8]) -> Vec<u8> {
    [&int(i32::try_from(bytes.len()).unwrap_or(i32::MAX))[..], bytes].concat()
}

fn field<const N: usize>(response: &[u8], offset: usize) -> io::Result<[u8; N]> {
    response.get(offset..).and_then(<[u8]>::first_chunk).copied().ok_or_else(malformed)
}

fn malformed() -> io::Error {
    io::Error::new(io::ErrorKind::InvalidData, "the response is not in ZooKeeper's protocol")
}

fn error(code: i32, path: &str) -> io::Error {
    if ACCESS_DENIED.contains(&code) {
        let cause = format!("it denies access to {path} without credentials");
        return io::Error::new(io::ErrorKind::PermissionDenied, cause);
    }
    io::Error::other(format!("ZooKeeper returned error {code} for {path}"))
}
