//! Reads a socket one TLS record at a time while a handover to kernel TLS is still possible. Bytes
//! cannot be put back into the socket, so no read may go past the end of the current record.

use std::io::{self, ErrorKind};
use std::pin::Pin;
use std::task::{Context, Poll, ready};
use std::time::Instant;

use rustls::ServerConnection;
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite, ReadBuf};
use tokio::net::TcpStream;

use super::arrival::poll_receive;

/// Type, version and length of a record.
const HEADER_BYTES: usize = 5;

/// The socket underneath a rustls stream.
#[derive(Debug)]
pub(super) struct RecordReader {
    socket: TcpStream,
    /// `None` if reads are not limited to record boundaries.
    position: Option<RecordPosition>,
    /// Whether to get a receive timestamp, which is then kept in `received_at`.
    wants_timestamp: bool,
    received_at: Option<Instant>,
}

/// The read position within the current record.
#[derive(Debug, Default)]
struct RecordPosition {
    header: [u8; HEADER_BYTES],
    /// Header bytes read so far. Stays at `HEADER_BYTES` while the body is read.
    header_read: usize,
    body_left: usize,
}

impl RecordPosition {
    /// Whether the next byte begins a record.
    fn is_between_records(&self) -> bool {
        self.header_read == 0
    }

    /// Bytes remaining in the current header or body.
    fn read_limit(&self) -> usize {
        if self.header_read < HEADER_BYTES {
            HEADER_BYTES - self.header_read
        } else {
            self.body_left
        }
    }

    /// Consumes `bytes`, which must be no longer than `read_limit()`.
    fn advance(&mut self, bytes: &[u8]) {
        if self.header_read < HEADER_BYTES {
            self.header[self.header_read..][..bytes.len()].copy_from_slice(bytes);
            self.header_read += bytes.len();
            if self.header_read == HEADER_BYTES {
                let [.., high, low] = self.header;
                self.body_left = usize::from(u16::from_be_bytes([high, low]));
            }
        } else {
            self.body_left -= bytes.len();
        }
        if self.header_read == HEADER_BYTES && self.body_left == 0 {
            self.header_read = 0;
        }
    }
}

impl RecordReader {
    /// Creates a reader that ignores record boundaries.
    pub(super) fn unbounded(socket: TcpStream) -> Self {
        Self { socket, position: None, wants_timestamp: false, received_at: None }
    }

    /// Creates a reader that stops at record boundaries. The socket must be at the start of a
    /// record.
    pub(super) fn by_records(socket: TcpStream) -> Self {
        Self { position: Some(RecordPosition::default()), ..Self::unbounded(socket) }
    }

    /// Stops limiting reads to record boundaries.
    pub(super) fn set_unbounded(&mut self) {
        self.position = None;
    }

    pub(super) fn socket(&self) -> &TcpStream {
        &self.socket
    }

    /// Keeps the receive timestamp of the next input. Only unbounded reads have one.
    pub(super) fn request_timestamp(&mut self) {
        self.wants_timestamp = true;
    }

    /// Ends [`RecordReader::request_timestamp`] and returns its result.
    pub(super) fn take_timestamp(&mut self) -> Option<Instant> {
        self.wants_timestamp = false;
        self.received_at.take()
    }

    /// Feeds the rest of a partially read record to `connection` and returns the socket, positioned
    /// at a record boundary.
    pub(super) async fn finish_record(
        mut self,
        connection: &mut ServerConnection,
    ) -> io::Result<TcpStream> {
        let mut piece = [0; 4096];
        while self.position.as_ref().is_some_and(|position| !position.is_between_records()) {
            let read = self.read(&mut piece).await?;
            if read == 0 {
                return Err(io::Error::from(ErrorKind::UnexpectedEof));
            }
            let mut rest = &piece[..read];
            while !rest.is_empty() {
                connection.read_tls(&mut rest)?;
            }
            connection.process_new_packets().map_err(io::Error::other)?;
        }
        Ok(self.socket)
    }
}

impl AsyncRead for RecordReader {
    fn poll_read(
        self: Pin<&mut Self>,
        context: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        let this = self.get_mut();
        if this.wants_timestamp && this.received_at.is_none() && this.position.is_none() {
            return poll_receive(&this.socket, context, buffer, &mut this.received_at);
        }
        let socket = Pin::new(&mut this.socket);
        let Some(position) = &mut this.position else { return socket.poll_read(context, buffer) };
        let read_limit = position.read_limit().min(buffer.remaining());
        let mut part = ReadBuf::new(buffer.initialize_unfilled_to(read_limit));
        ready!(socket.poll_read(context, &mut part))?;
        position.advance(part.filled());
        let read = part.filled().len();
        buffer.advance(read);
        Poll::Ready(Ok(()))
    }
}

impl AsyncWrite for RecordReader {
    fn poll_write(
        self: Pin<&mut Self>,
        context: &mut Context<'_>,
        bytes: &[u8],
    ) -> Poll<io::Result<usize>> {
        Pin::new(&mut self.get_mut().socket).poll_write(context, bytes)
    }

    fn poll_write_vectored(
        self: Pin<&mut Self>,
        context: &mut Context<'_>,
        slices: &[io::IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        Pin::new(&mut self.get_mut().socket).poll_write_vectored(context, slices)
    }

    fn is_write_vectored(&self) -> bool {
        self.socket.is_write_vectored()
    }

    fn poll_flush(self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.get_mut().socket).poll_flush(context)
    }

    fn poll_shutdown(self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.get_mut().socket).poll_shutdown(context)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use tokio::io::AsyncWriteExt;
    use tokio::net::TcpListener;

    /// A record with a body of the given length.
    fn record(body: u16) -> Vec<u8> {
        let mut bytes = vec![23, 3, 3];
        bytes.extend(body.to_be_bytes());
        bytes.extend((0..body).map(|at| at as u8));
        bytes
    }

    async fn pair() -> (TcpStream, TcpStream) {
        let listener = TcpListener::bind("127.0.0.1:0").await.expect("a port");
        let address = listener.local_addr().expect("bound");
        let (client, accepted) = tokio::join!(TcpStream::connect(address), listener.accept());
        (client.expect("connected"), accepted.expect("accepted").0)
    }

    #[tokio::test]
    async fn reads_stop_at_record_boundaries() {
        let (mut client, socket) = pair().await;
        let records = [record(3), record(0), record(5000), record(0xffff)];
        client.write_all(&records.concat()[..]).await.expect("sent");
        let mut reader = RecordReader::by_records(socket);
        for expected in &records {
            let mut got = Vec::new();
            while got.is_empty()
                || !reader.position.as_ref().expect("boundaries are tracked").is_between_records()
            {
                let mut piece = [0; 100_000];
                let read = reader.read(&mut piece).await.expect("read");
                got.extend_from_slice(&piece[..read]);
            }
            assert!(&got == expected, "a record of {} bytes", expected.len());
        }
        client.write_all(&[record(3), record(4)].concat()).await.expect("sent");
        client.shutdown().await.expect("ended");
        reader.set_unbounded();
        let mut rest = Vec::new();
        reader.read_to_end(&mut rest).await.expect("read");
        assert_eq!(rest, [record(3), record(4)].concat());
    }
}
