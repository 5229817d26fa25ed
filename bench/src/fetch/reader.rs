//! A minimal consumer: requests are encoded in advance and responses are discarded.

use std::io::{Read, Write};
use std::net::TcpStream;
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use bytes::Bytes;
use protocol::messages::FetchRequest;
use rustix::io::Errno;
use rustix::net::{RecvFlags, recv};

/// Maximum bytes discarded per system call.
const DISCARDED_AT_ONCE: usize = 1 << 20;

/// A connection whose responses are only counted.
pub struct Reader {
    stream: TcpStream,
    buffer: Vec<u8>,
    flags: RecvFlags,
}

impl Reader {
    pub fn connect(address: &str) -> Result<Reader> {
        let stream = TcpStream::connect(address).context("cannot connect")?;
        stream.set_nodelay(true)?;
        stream.set_read_timeout(Some(Duration::from_secs(60)))?;
        Ok(Reader { stream, buffer: vec![0; DISCARDED_AT_ONCE], flags: RecvFlags::TRUNC })
    }

    /// Sets whether discarded bytes are first copied to user space. By default they are not.
    pub fn copying(mut self, copies: bool) -> Reader {
        self.flags.set(RecvFlags::TRUNC, !copies);
        self
    }

    /// Sends an encoded request.
    pub fn send(&mut self, frame: &[u8]) -> Result<()> {
        Ok(self.stream.write_all(frame)?)
    }

    /// Whether the connection is open and has no data to read.
    pub fn is_waiting(&self) -> bool {
        let nothing = recv(&self.stream, &mut [0; 1][..], RecvFlags::PEEK | RecvFlags::DONTWAIT);
        nothing.is_err_and(|error| error == Errno::AGAIN)
    }

    /// Discards a response and returns its size, including the size prefix.
    pub fn discard_response(&mut self) -> Result<usize> {
        let mut size = [0; 4];
        self.stream
            .read_exact(&mut size)
            .context("the server closed the connection or timed out")?;
        let size = usize::try_from(i32::from_be_bytes(size)).context("a negative size")?;
        self.discard(size)?;
        Ok(4 + size)
    }

    /// Discards the next `bytes` bytes.
    pub fn discard(&mut self, mut bytes: usize) -> Result<()> {
        while bytes > 0 {
            let most = bytes.min(self.buffer.len());
            let (_, taken) = recv(&self.stream, &mut self.buffer[..most], self.flags)?;
            ensure!(taken > 0, "the server closed the connection with {bytes} bytes outstanding");
            bytes = bytes.saturating_sub(taken);
        }
        Ok(())
    }
}

/// A fetch in its frame.
pub fn framed(version: i16, request: FetchRequest) -> Result<Bytes> {
    Ok(crate::load::frame(version, &request.into())?.into())
}
