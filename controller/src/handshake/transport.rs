//! A connection between nodes, plaintext or TLS.

use std::io;
use std::pin::Pin;
use std::task::{Context, Poll};

use bytes::Bytes;
use protocol::frame::{SIZE_PREFIX_BYTES, check_frame_size};
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt, ReadBuf};
use tokio::net::TcpStream;
use tokio_rustls::TlsStream;

#[derive(Debug)]
pub(crate) enum Transport {
    Plain(TcpStream),
    Tls(Box<TlsStream<TcpStream>>),
}

impl Transport {
    pub(crate) fn tls(stream: impl Into<TlsStream<TcpStream>>) -> Transport {
        Transport::Tls(Box::new(stream.into()))
    }

    /// The verified leaf certificate of the other end.
    pub(crate) fn peer_certificate(&self) -> Option<&[u8]> {
        let Transport::Tls(stream) = self else { return None };
        Some(stream.get_ref().1.peer_certificates()?.first()?.as_ref())
    }

    pub(crate) async fn write_frame(&mut self, frame: &[u8]) -> io::Result<()> {
        self.write_all(frame).await?;
        self.flush().await
    }

    pub(crate) async fn read_prefix(&mut self) -> io::Result<[u8; SIZE_PREFIX_BYTES]> {
        Ok(self.read_u32().await?.to_be_bytes())
    }

    /// Reads the Kafka frame whose size is `prefix`, and nothing that follows it.
    pub(crate) async fn read_frame(
        &mut self,
        prefix: [u8; SIZE_PREFIX_BYTES],
        max_bytes: usize,
    ) -> io::Result<Bytes> {
        let size = check_frame_size(prefix, max_bytes).map_err(|_| {
            io::Error::other(
                "received no SASL message; check the listener's protocol on both nodes",
            )
        })?;
        // The buffer grows only as bytes arrive.
        let mut frame = Vec::new();
        if self.take(size as u64).read_to_end(&mut frame).await? < size {
            return Err(io::ErrorKind::UnexpectedEof.into());
        }
        Ok(frame.into())
    }
}

impl AsyncRead for Transport {
    fn poll_read(
        self: Pin<&mut Self>,
        context: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        match self.get_mut() {
            Transport::Plain(stream) => Pin::new(stream).poll_read(context, buffer),
            Transport::Tls(stream) => Pin::new(&mut **stream).poll_read(context, buffer),
        }
    }
}

impl AsyncWrite for Transport {
    fn poll_write(
        self: Pin<&mut Self>,
        context: &mut Context<'_>,
        bytes: &[u8],
    ) -> Poll<io::Result<usize>> {
        match self.get_mut() {
            Transport::Plain(stream) => Pin::new(stream).poll_write(context, bytes),
            Transport::Tls(stream) => Pin::new(&mut **stream).poll_write(context, bytes),
        }
    }

    fn poll_flush(self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        match self.get_mut() {
            Transport::Plain(stream) => Pin::new(stream).poll_flush(context),
            Transport::Tls(stream) => Pin::new(&mut **stream).poll_flush(context),
        }
    }

    fn poll_shutdown(self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        match self.get_mut() {
            Transport::Plain(stream) => Pin::new(stream).poll_shutdown(context),
            Transport::Tls(stream) => Pin::new(&mut **stream).poll_shutdown(context),
        }
    }
}
