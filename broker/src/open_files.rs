//! The file descriptor limit. Each connection uses one descriptor, and the log files of all nodes
//! in a process share a bounded cache. Many systems default to a limit of 1,024.
//!
//! Nodes and supervisors raise their soft limit at startup. The last descriptors are reserved for
//! files, so that connections cannot starve the storage that their requests depend on.
//!
//! macOS has a second limit, `kern.maxfilesperproc`. Depending on the version, it rejects a higher
//! soft limit or accepts it without honouring it.

use std::os::fd::{AsRawFd, RawFd};
use std::process::Command;
use std::sync::{Arc, LazyLock};

use rustix::io::Errno;
use rustix::process::{Resource, Rlimit, getrlimit, setrlimit};
use storage::FileCache;

#[doc(hidden)]
#[allow(deprecated)]
pub use crate::compat::host::open_files::*;

/// One eighth of the limit, up to this many descriptors, is reserved for files.
const MAX_RESERVED: u64 = 256;
const RESERVE_DIVISOR: u64 = 8;
/// A quarter of the limit, up to this many log files, stays open.
const MAX_CACHED: u64 = 4_096;
const CACHE_DIVISOR: u64 = 4;
/// A lower limit leaves too little for clients, the controller and concurrent syncs.
const AMPLE_LIMIT: u64 = 1_024;
/// The soft limit that every version of macOS accepts by default.
const MACOS_OPEN_MAX: u64 = 10_240;

/// The most descriptors that the kernel gives a process, whatever its soft limit.
static KERNEL_LIMIT: LazyLock<u64> = LazyLock::new(|| {
    if !cfg!(target_os = "macos") {
        return u64::MAX;
    }
    let output = Command::new("/usr/sbin/sysctl").args(["-n", "kern.maxfilesperproc"]).output();
    parse_kernel_limit(&output.map(|output| output.stdout).unwrap_or_default())
});

fn parse_kernel_limit(output: &[u8]) -> u64 {
    String::from_utf8_lossy(output).trim().parse().unwrap_or(MACOS_OPEN_MAX)
}

/// The number of descriptors that this process may open, or `u64::MAX` if unlimited.
pub fn limit() -> u64 {
    effective(getrlimit(Resource::Nofile).current, *KERNEL_LIMIT)
}

/// `None` means unlimited.
fn effective(limit: Option<u64>, kernel_limit: u64) -> u64 {
    limit.unwrap_or(u64::MAX).min(kernel_limit)
}

/// Raises the soft limit as far as permitted and returns the new [`limit`].
pub fn raise_limit() -> u64 {
    let set = |limits| setrlimit(Resource::Nofile, limits);
    if let Err(error) = raise(getrlimit(Resource::Nofile), *KERNEL_LIMIT, set) {
        tracing::warn!(%error, "cannot raise the open file limit");
    }
    limit()
}

fn raise(
    limits: Rlimit,
    kernel_limit: u64,
    mut set: impl FnMut(Rlimit) -> Result<(), Errno>,
) -> Result<(), Errno> {
    let [soft, hard] = [limits.current, limits.maximum].map(|it| effective(it, kernel_limit));
    if soft >= hard {
        return Ok(());
    }
    match set(Rlimit { current: (hard < u64::MAX).then_some(hard), ..limits }) {
        Err(Errno::INVAL) if (soft + 1..hard).contains(&MACOS_OPEN_MAX) => {
            set(Rlimit { current: Some(MACOS_OPEN_MAX), ..limits })
        }
        result => result,
    }
}

/// The open log files of this process. The first call sizes it, so raise the limit before.
pub(crate) fn cache() -> Arc<FileCache> {
    static CACHE: LazyLock<Arc<FileCache>> =
        LazyLock::new(|| FileCache::new((limit() / CACHE_DIVISOR).min(MAX_CACHED) as usize));
    Arc::clone(&CACHE)
}

/// Logs the limit and the number of `log_files`, as a warning if the limit is low.
pub fn log_limit(log_files: usize) {
    let limit = limit();
    if limit >= AMPLE_LIMIT {
        tracing::info!(limit, log_files, "open file limit");
    } else {
        tracing::warn!(limit, log_files, "the open file limit is low; raise ulimit -n");
    }
}

/// Whether a connection received one of the descriptors reserved for files. The OS always assigns
/// the lowest free descriptor, so its number shows how many remain.
pub fn is_reserved_for_files(connection: &impl AsRawFd) -> bool {
    is_reserved(connection.as_raw_fd(), limit())
}

fn is_reserved(descriptor: RawFd, limit: u64) -> bool {
    let reserved = (limit / RESERVE_DIVISOR).min(MAX_RESERVED);
    u64::try_from(descriptor).is_ok_and(|number| number >= limit - reserved)
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The soft limit after raising it, on a system that rejects one above `accepted`.
    fn raised(soft: u64, kernel_limit: u64, accepted: u64) -> u64 {
        let mut active = soft;
        let _ = raise(Rlimit { current: Some(soft), maximum: None }, kernel_limit, |limits| {
            active = limits.current.filter(|it| *it <= accepted).ok_or(Errno::INVAL)?;
            Ok(())
        });
        active
    }

    #[test]
    fn an_unlimited_hard_limit_raises_the_soft_limit_to_the_kernel_limit() {
        assert_eq!(raised(256, 61_440, 61_440), 61_440);
        assert_eq!(raised(256, 4_096, 4_096), 4_096);
        assert_eq!(raised(100_000, 61_440, u64::MAX), 100_000);
    }

    #[test]
    fn rejected_hard_limit_falls_back_to_open_max_but_never_lowers_the_limit() {
        for kernel_limit in [61_440, u64::MAX] {
            assert_eq!(raised(256, kernel_limit, MACOS_OPEN_MAX), MACOS_OPEN_MAX);
            assert_eq!(raised(20_000, kernel_limit, MACOS_OPEN_MAX), 20_000);
        }
    }

    #[test]
    fn a_soft_limit_above_the_kernel_limit_keeps_the_reserve() {
        for soft in [None, Some(1 << 20)] {
            let limit = effective(soft, parse_kernel_limit(b"61440\n"));
            assert!(!is_reserved(61_183, limit) && is_reserved(61_184, limit), "{soft:?}");
        }
        assert_eq!(effective(None, parse_kernel_limit(b"")), MACOS_OPEN_MAX);
    }

    #[test]
    fn an_eighth_of_the_descriptors_up_to_256_is_reserved() {
        assert!(!is_reserved(895, 1_024) && is_reserved(896, 1_024));
        assert!(!is_reserved(99_743, 100_000) && is_reserved(99_744, 100_000));
        assert!(!is_reserved(RawFd::MAX, u64::MAX));
    }
}
