//! Sets the size of a socket buffer to the most that the system allows.
//!
//! Linux silently caps the size. macOS instead rejects one above `kern.ipc.maxsockbuf`, which must
//! not cost the connection or the listener.

use std::io;
use std::sync::atomic::{AtomicBool, Ordering};

/// Any system's default is larger than this.
const MIN_BYTES: usize = 4096;

/// One of a socket's two buffers.
pub(super) struct SocketBuffer {
    key: &'static str,
    has_warned: AtomicBool,
}

pub(super) static SEND_BUFFER: SocketBuffer = SocketBuffer::new("socket.send.buffer.bytes");
pub(super) static RECEIVE_BUFFER: SocketBuffer = SocketBuffer::new("socket.receive.buffer.bytes");

impl SocketBuffer {
    const fn new(key: &'static str) -> Self {
        Self { key, has_warned: AtomicBool::new(false) }
    }

    /// Calls `set` with `bytes`, halving it while the system rejects it as too large. If no size is
    /// accepted, the socket keeps its default.
    pub(super) fn resize(&self, bytes: usize, mut set: impl FnMut(usize) -> io::Result<()>) {
        let is_too_large = |error: io::Error| {
            error.raw_os_error() == Some(rustix::io::Errno::NOBUFS.raw_os_error())
        };
        let mut size = bytes;
        while set(size).is_err_and(is_too_large) && size >= 2 * MIN_BYTES {
            size /= 2;
        }
        if size != bytes && !self.has_warned.swap(true, Ordering::Relaxed) {
            tracing::warn!(
                "{} is {bytes}, above the system's limit (kern.ipc.maxsockbuf on macOS); using {size}",
                self.key
            );
        }
    }
}

#[cfg(test)]
mod tests {
    use rustix::io::Errno;

    use super::*;

    /// The sizes tried on a system that fails with `error` above `limit`.
    fn attempts(bytes: usize, limit: usize, error: Errno) -> Vec<usize> {
        let mut attempts = Vec::new();
        SocketBuffer::new("a.key").resize(bytes, |size| {
            attempts.push(size);
            if size > limit { Err(error.into()) } else { Ok(()) }
        });
        attempts
    }

    #[test]
    fn a_size_above_the_macos_limit_is_halved_until_it_fits() {
        assert_eq!(attempts(1 << 20, 7 << 20, Errno::NOBUFS), [1 << 20]);
        assert_eq!(attempts(16 << 20, 7 << 20, Errno::NOBUFS), [16 << 20, 8 << 20, 4 << 20]);
    }

    #[test]
    fn the_default_is_kept_if_no_size_is_accepted() {
        assert_eq!(attempts(16_384, 0, Errno::NOBUFS), [16_384, 8_192, 4_096]);
        assert_eq!(attempts(16_384, 0, Errno::INVAL), [16_384]);
    }
}
