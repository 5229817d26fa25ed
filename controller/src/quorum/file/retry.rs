//! Retries opening files during file descriptor exhaustion.

use std::io;
use std::time::{Duration, Instant};

/// EMFILE and ENFILE.
const FD_EXHAUSTED: [i32; 2] = [24, 23];
/// How long to wait for a free descriptor.
const RETRY_TIMEOUT: Duration = Duration::from_secs(30);
const RETRY_INTERVAL: Duration = Duration::from_millis(10);

/// Retries `open` on EMFILE and ENFILE, which are not disk failures. This blocks only the
/// controller's own thread, so peers just see a slow node.
pub(super) fn retry_on_fd_exhaustion<T>(mut open: impl FnMut() -> io::Result<T>) -> io::Result<T> {
    let deadline = Instant::now() + RETRY_TIMEOUT;
    loop {
        match open() {
            Err(error)
                if error.raw_os_error().is_some_and(|code| FD_EXHAUSTED.contains(&code))
                    && Instant::now() < deadline =>
            {
                std::thread::sleep(RETRY_INTERVAL);
            }
            done => return done,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_descriptor_exhaustion_is_retried() {
        let mut results = vec![Ok(7), Err(23), Err(24)];
        let mut response =
            || results.pop().expect("too many attempts").map_err(io::Error::from_raw_os_error);
        assert_eq!(retry_on_fd_exhaustion(&mut response).expect("third attempt succeeds"), 7);
        let mut tries = 0;
        let error = retry_on_fd_exhaustion(|| -> io::Result<()> {
            tries += 1;
            Err(io::ErrorKind::StorageFull.into())
        });
        assert_eq!((error.expect_err("full").kind(), tries), (io::ErrorKind::StorageFull, 1));
    }
}
