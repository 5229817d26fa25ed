//! Kernel TLS (kTLS). After the handshake the session keys are handed to the kernel, which encrypts
//! whatever is written to the socket. Records can then be sent with `sendfile`, as on a plaintext
//! connection.
//!
//! The kernel must support the cipher suite in both directions, because extracting the keys
//! consumes the rustls session. Other suites, kernels without TLS and systems other than Linux fall
//! back to rustls.
//!
//! Any TLS control record (`close_notify`, a TLS 1.3 key update) closes the connection, since
//! kernels before 6.14 cannot rekey. Java clients update their keys after 128 GiB and then
//! reconnect.

use std::io::{self, ErrorKind, Read};
use std::net::{Ipv4Addr, TcpListener, TcpStream as StdTcpStream};
use std::os::fd::AsFd;
use std::pin::Pin;
use std::task::{Context, Poll, ready};

use bytes::{Buf, Bytes};
use rustix::io::Errno;
use rustix::net::RecvFlags;
use rustls::{ConnectionTrafficSecrets, ProtocolVersion, ServerConnection};
use tokio::io::{AsyncRead, Interest, ReadBuf};
use tokio::net::TcpStream;
use tokio_rustls::server::TlsStream;

use super::record_reader::RecordReader;
use crate::platform::{self, Cipher, TlsKeys};

/// Usage limit of one AES-GCM key: 2^24 records of 16 KiB (RFC 8446, section 5.5).
const MAX_BYTES_PER_KEY: u64 = 1 << 38;

/// Upper bound on the overhead of a TLS record, charged once per response.
const RECORD_OVERHEAD_BYTES: u64 = 64;

const VERSIONS: [ProtocolVersion; 2] = [ProtocolVersion::TLSv1_2, ProtocolVersion::TLSv1_3];

/// The protocol versions and ciphers that the running kernel supports.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct KernelTls {
    supported: Vec<(ProtocolVersion, Cipher)>,
}

impl KernelTls {
    /// Detects kernel support by trying each combination on a loopback connection.
    ///
    /// # Errors
    /// A message for the log, if no combination is supported.
    pub fn probe() -> Result<Self, String> {
        let describe = |what: &str, error: io::Error| format!("{what}: {error}");
        let listener = TcpListener::bind((Ipv4Addr::LOCALHOST, 0));
        let listener = listener
            .map_err(|error| describe("cannot open a loopback connection for the probe", error))?;
        let mut supported = Vec::new();
        let mut rejection = None;
        for version in VERSIONS {
            for cipher in Cipher::ALL {
                let pair = loopback_pair(&listener);
                let (socket, _accepted) = pair.map_err(|error| {
                    describe("cannot open a loopback connection for the probe", error)
                })?;
                attach_tls(&socket).map_err(|error| {
                    describe(
                        "kernel TLS is unavailable (it needs Linux with the tls module)",
                        error,
                    )
                })?;
                match supports(&socket, version, cipher) {
                    Ok(()) => supported.push((version, cipher)),
                    Err(error) => {
                        rejection = Some(describe("the kernel rejected every cipher", error))
                    }
                }
            }
        }
        match rejection {
            Some(rejection) if supported.is_empty() => Err(rejection),
            _ => Ok(Self { supported }),
        }
    }

    fn supports(&self, connection: &ServerConnection) -> bool {
        let suite = connection.negotiated_cipher_suite();
        let cipher = suite.and_then(|suite| Cipher::of(suite.suite()));
        let negotiated = connection.protocol_version().zip(cipher);
        negotiated.is_some_and(|negotiated| self.supported.contains(&negotiated))
    }

    /// Hands the session keys to the kernel. Returns the stream in the inner `Err` if it has to
    /// stay in userspace.
    pub(super) async fn take_over(
        &self,
        mut stream: TlsStream<RecordReader>,
    ) -> io::Result<Result<KernelStream, TlsStream<RecordReader>>> {
        let (reader, connection) = stream.get_ref();
        if !self.supports(connection)
            || connection.wants_write()
            || attach_tls(reader.socket()).is_err()
        {
            stream.get_mut().0.set_unbounded();
            return Ok(Err(stream));
        }
        let (reader, mut connection) = stream.into_inner();
        let version = connection.protocol_version().unwrap_or(ProtocolVersion::TLSv1_3);
        let socket = reader.finish_record(&mut connection).await?;
        let buffered = decrypted(&mut connection)?;
        let secrets = connection.dangerous_extract_secrets().map_err(io::Error::other)?;
        let unknown = || io::Error::other("the negotiated cipher is not supported by kernel TLS");
        let send = session_keys(version, &secrets.tx).ok_or_else(unknown)?;
        let receive = session_keys(version, &secrets.rx).ok_or_else(unknown)?;
        platform::current().set_tls_keys(socket.as_fd(), &send, &receive)?;
        Ok(Ok(KernelStream { socket, buffered, bytes_left: MAX_BYTES_PER_KEY }))
    }
}

impl std::fmt::Display for KernelTls {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        for (index, (version, cipher)) in self.supported.iter().enumerate() {
            let comma = if index == 0 { "" } else { ", " };
            write!(f, "{comma}{} {cipher:?}", version.as_str().unwrap_or("TLS"))?;
        }
        Ok(())
    }
}

/// Prepares a socket to receive keys. It behaves as before until they are set.
fn attach_tls(socket: &impl AsFd) -> io::Result<()> {
    platform::current().attach_tls(socket.as_fd())
}

fn loopback_pair(listener: &TcpListener) -> io::Result<(StdTcpStream, StdTcpStream)> {
    let socket = StdTcpStream::connect(listener.local_addr()?)?;
    Ok((socket, listener.accept()?.0))
}

/// Checks that the kernel accepts this version and cipher in both directions.
fn supports(socket: &impl AsFd, version: ProtocolVersion, cipher: Cipher) -> io::Result<()> {
    let (secret, iv) = ([0; 32], [0; 12]);
    let keys =
        TlsKeys { version, cipher, key: &secret[..cipher.key_bytes()], iv: &iv, sequence: 0 };
    platform::current().set_tls_keys(socket.as_fd(), &keys, &keys)
}

/// Takes the plaintext that rustls has already decrypted.
fn decrypted(connection: &mut ServerConnection) -> io::Result<Bytes> {
    let mut buffered = Vec::new();
    match connection.reader().read_to_end(&mut buffered) {
        Ok(_) => Ok(buffered.into()),
        Err(error) if error.kind() == ErrorKind::WouldBlock => Ok(buffered.into()),
        Err(error) => Err(error),
    }
}

fn session_keys(
    version: ProtocolVersion,
    (sequence, secrets): &(u64, ConnectionTrafficSecrets),
) -> Option<TlsKeys<'_>> {
    let (cipher, key, iv) = match secrets {
        ConnectionTrafficSecrets::Aes128Gcm { key, iv } => (Cipher::Aes128Gcm, key, iv),
        ConnectionTrafficSecrets::Aes256Gcm { key, iv } => (Cipher::Aes256Gcm, key, iv),
        ConnectionTrafficSecrets::Chacha20Poly1305 { key, iv } => {
            (Cipher::Chacha20Poly1305, key, iv)
        }
        _ => return None,
    };
    Some(TlsKeys { version, cipher, key: key.as_ref(), iv: iv.as_ref(), sequence: *sequence })
}

/// A TLS connection that the kernel encrypts and decrypts.
#[derive(Debug)]
pub(super) struct KernelStream {
    pub(super) socket: TcpStream,
    /// Plaintext received before the keys were handed over.
    buffered: Bytes,
    /// Bytes remaining until the key usage limit.
    bytes_left: u64,
}

impl KernelStream {
    /// Charges a response against the key usage limit.
    pub(super) fn record_sent(&mut self, bytes: u64) {
        self.bytes_left = self.bytes_left.saturating_sub(bytes + RECORD_OVERHEAD_BYTES);
    }

    /// Whether the key usage limit has been reached.
    pub(super) fn key_limit_reached(&self) -> bool {
        self.bytes_left == 0
    }
}

impl AsyncRead for KernelStream {
    fn poll_read(
        self: Pin<&mut Self>,
        context: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        let this = self.get_mut();
        if !this.buffered.is_empty() {
            let length = this.buffered.len().min(buffer.remaining());
            buffer.put_slice(&this.buffered[..length]);
            this.buffered.advance(length);
            return Poll::Ready(Ok(()));
        }
        // The socket's own `poll_read` treats a short read as a drained socket, but the kernel also
        // stops short at a control record.
        loop {
            ready!(this.socket.poll_read_ready(context))?;
            let read = this.socket.try_io(Interest::READABLE, || {
                let room = buffer.initialize_unfilled();
                let (read, _) = rustix::net::recv(&this.socket, &mut *room, RecvFlags::empty())?;
                Ok(read)
            });
            match read {
                Ok(read) => buffer.advance(read),
                Err(error) if error.kind() == ErrorKind::WouldBlock => continue,
                Err(error) if error.kind() == ErrorKind::Interrupted => continue,
                // A control record (`close_notify` or a key update) is reported as EOF.
                Err(error) if Errno::from_io_error(&error) == Some(Errno::IO) => {}
                Err(error) => return Poll::Ready(Err(error)),
            }
            return Poll::Ready(Ok(()));
        }
    }
}
