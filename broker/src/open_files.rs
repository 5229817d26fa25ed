//! The file descriptor limit. Each log segment and each connection uses one descriptor. Kafka
//! recommends a limit of 100,000, while many systems default to 1,024.
//!
//! A node raises its soft limit at startup. The last descriptors are reserved for files, so that
//! connections cannot starve the storage that their requests depend on.

use std::os::fd::{AsRawFd, RawFd};

use rustix::io::Errno;
use rustix::process::{Resource, Rlimit, getrlimit, setrlimit};

#[doc(hidden)]
pub use crate::compat::host::open_files::*;

/// One eighth of the limit, up to this many descriptors, is reserved for files.
const MAX_RESERVED: u64 = 256;
const RESERVE_DIVISOR: u64 = 8;
/// Allowance for connections, the controller and everything else that is not a log.
const NON_LOG_DESCRIPTORS: u64 = 1_000;
/// Fallback for macOS, which reports an unlimited hard limit but may reject it as the soft limit.
const MACOS_OPEN_MAX: u64 = 10_240;

/// The current soft limit, or `u64::MAX` if unlimited.
pub fn limit() -> u64 {
    getrlimit(Resource::Nofile).current.unwrap_or(u64::MAX)
}

/// Raises the soft limit as far as permitted and returns it.
pub fn raise_limit() -> u64 {
    let set = |limits| setrlimit(Resource::Nofile, limits);
    if let Err(error) = raise(getrlimit(Resource::Nofile), set) {
        tracing::warn!(%error, "cannot raise the open file limit");
    }
    limit()
}

fn raise(limits: Rlimit, mut set: impl FnMut(Rlimit) -> Result<(), Errno>) -> Result<(), Errno> {
    if limits.current == limits.maximum {
        return Ok(());
    }
    match set(Rlimit { current: limits.maximum, ..limits }) {
        Err(Errno::INVAL) if limits.current.is_some_and(|soft| soft < MACOS_OPEN_MAX) => {
            set(Rlimit { current: Some(MACOS_OPEN_MAX), ..limits })
        }
        result => result,
    }
}

/// Whether `limit` lets the number of log files double and leaves room for clients.
fn is_ample(limit: u64, log_files: usize) -> bool {
    limit >= 2 * log_files as u64 + NON_LOG_DESCRIPTORS
}

/// Logs the limit, as a warning if it is low for `log_files` open log files.
pub fn log_limit(log_files: usize) {
    let limit = limit();
    if is_ample(limit, log_files) {
        tracing::info!(limit, log_files, "open file limit");
    } else {
        tracing::warn!(
            limit,
            log_files,
            "the open file limit is low for this node's logs; raise ulimit -n"
        );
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

    #[test]
    fn rejected_hard_limit_falls_back_to_open_max_but_never_lowers_the_limit() {
        for (soft, expected) in [(256, MACOS_OPEN_MAX), (20_000, 20_000)] {
            let mut active = soft;
            let _ = raise(Rlimit { current: Some(soft), maximum: None }, |limits| {
                active = limits.current.ok_or(Errno::INVAL)?;
                Ok(())
            });
            assert_eq!(active, expected);
        }
    }

    #[test]
    fn an_eighth_of_the_descriptors_up_to_256_is_reserved() {
        assert!(!is_reserved(895, 1_024) && is_reserved(896, 1_024));
        assert!(!is_reserved(99_743, 100_000) && is_reserved(99_744, 100_000));
        assert!(!is_reserved(RawFd::MAX, u64::MAX));
    }

    #[test]
    fn ample_limit_allows_twice_the_logs_plus_a_thousand_clients() {
        assert!(is_ample(1_024, 10) && !is_ample(1_024, 13));
        assert!(is_ample(100_000, 49_500) && !is_ample(20_000, 10_000));
    }
}
