//! Linux-only system calls and their portable fallbacks.
//!
//! macOS and other Unix systems use [`Portable`]. Setting `HIGHWATER_PORTABLE_IO=1` selects it on
//! Linux too, so that tests there can run the code that macOS runs.

#![cfg_attr(not(target_os = "linux"), allow(dead_code))]

#[cfg(target_os = "linux")]
mod linux;
mod tls_keys;

use std::fs::File;
use std::io;
use std::os::fd::BorrowedFd;
use std::sync::LazyLock;
use std::time::SystemTime;

use rustix::io::Errno;
use rustix::net::{RecvFlags, SendFlags};

pub(crate) use tls_keys::{Cipher, TlsKeys};

/// Operations that differ between operating systems.
pub(crate) trait Platform: Sync {
    /// Whether [`Platform::sendfile`] works. If not, records are copied through a buffer.
    fn has_sendfile(&self) -> bool;

    /// Sends up to `bytes` of `file`, starting at `position`. Returns 0 at the end of the file.
    fn sendfile(
        &self,
        socket: BorrowedFd<'_>,
        file: &File,
        position: u64,
        bytes: usize,
    ) -> Result<usize, Errno>;

    /// Flags for `sendmsg`. `more` means that the rest of the response follows immediately.
    fn send_flags(&self, more: bool) -> SendFlags;

    /// Delays TCP segments that are not full, until this is cleared. The default does nothing.
    fn set_cork(&self, _socket: BorrowedFd<'_>, _is_corked: bool) -> io::Result<()> {
        Ok(())
    }

    /// Whether [`Platform::receive`] can return timestamps.
    fn has_receive_timestamps(&self) -> bool;

    /// Makes the kernel record when the input of a TCP socket arrives.
    fn enable_receive_timestamps(&self, socket: BorrowedFd<'_>) -> io::Result<()>;

    /// Reads once. Returns the byte count and, if it is known, when the newest segment arrived.
    fn receive(
        &self,
        socket: BorrowedFd<'_>,
        buffer: &mut [u8],
    ) -> Result<(usize, Option<SystemTime>), Errno>;

    /// Attaches the kernel's TLS layer. The socket is unaffected until keys are set.
    fn attach_tls(&self, socket: BorrowedFd<'_>) -> io::Result<()>;

    /// Hands the session keys for both directions to the kernel.
    fn set_tls_keys(
        &self,
        socket: BorrowedFd<'_>,
        send: &TlsKeys<'_>,
        receive: &TlsKeys<'_>,
    ) -> io::Result<()>;

    /// A directory with one entry per open file descriptor of this process.
    fn descriptor_directory(&self) -> &'static str;

    /// Resource usage of this process, if available.
    fn process_stats(&self) -> Option<ProcessStats>;

    /// Returns the allocator's free memory to the OS. This can take milliseconds.
    fn release_free_memory(&self) {}
}

/// Resource usage of a process.
pub(crate) struct ProcessStats {
    pub(crate) cpu_seconds: f64,
    pub(crate) virtual_bytes: f64,
    pub(crate) resident_bytes: f64,
    /// Seconds since the Unix epoch.
    pub(crate) start_time_seconds: Option<f64>,
}

/// The implementation for this process, chosen on first use.
pub(crate) fn current() -> &'static dyn Platform {
    static CURRENT: LazyLock<&dyn Platform> = LazyLock::new(select);
    *CURRENT
}

fn select() -> &'static dyn Platform {
    #[cfg(target_os = "linux")]
    if std::env::var_os("HIGHWATER_PORTABLE_IO")
        .is_none_or(|value| value.is_empty() || value == "0")
    {
        return &linux::Linux;
    }
    tracing::info!("using portable I/O: sendfile and kernel TLS are disabled");
    &Portable
}

/// Uses no Linux-specific interface.
struct Portable;

impl Platform for Portable {
    fn has_sendfile(&self) -> bool {
        false
    }

    fn sendfile(&self, _: BorrowedFd<'_>, _: &File, _: u64, _: usize) -> Result<usize, Errno> {
        Err(Errno::NOSYS)
    }

    fn send_flags(&self, _more: bool) -> SendFlags {
        // Rust programs ignore SIGPIPE, so a closed peer yields EPIPE even without MSG_NOSIGNAL.
        SendFlags::empty()
    }

    fn has_receive_timestamps(&self) -> bool {
        false
    }

    fn enable_receive_timestamps(&self, _: BorrowedFd<'_>) -> io::Result<()> {
        Ok(())
    }

    fn receive(
        &self,
        socket: BorrowedFd<'_>,
        buffer: &mut [u8],
    ) -> Result<(usize, Option<SystemTime>), Errno> {
        let (read, _) = rustix::net::recv(socket, buffer, RecvFlags::empty())?;
        Ok((read, None))
    }

    fn attach_tls(&self, _: BorrowedFd<'_>) -> io::Result<()> {
        Err(io::ErrorKind::Unsupported.into())
    }

    fn set_tls_keys(&self, _: BorrowedFd<'_>, _: &TlsKeys<'_>, _: &TlsKeys<'_>) -> io::Result<()> {
        Err(io::ErrorKind::Unsupported.into())
    }

    fn descriptor_directory(&self) -> &'static str {
        "/dev/fd"
    }

    fn process_stats(&self) -> Option<ProcessStats> {
        None
    }
}
