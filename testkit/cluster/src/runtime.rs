//! Runtimes that can be shut down without waiting for their threads.
//!
//! Tokio wakes the threads and then detaches them. glibc's `pthread_detach` reads a thread's memory
//! after marking it detached, and crashes if the thread has exited and unmapped it in between
//! (glibc bug 19951). No thread therefore exits while a runtime is detaching.

use parking_lot::RwLock;
use tokio::runtime::{Builder, Runtime};

static DETACHING: RwLock<()> = RwLock::new(());

/// The builder of a multi-threaded runtime for [`shut_down_runtime`].
pub fn runtime_builder() -> Builder {
    let mut builder = Builder::new_multi_thread();
    builder.enable_all().on_thread_stop(|| drop(DETACHING.read()));
    builder
}

/// Like [`Runtime::shutdown_background`].
pub fn shut_down_runtime(runtime: Runtime) {
    let _detaching = DETACHING.write();
    runtime.shutdown_background();
}

#[cfg(test)]
mod tests {
    use std::sync::mpsc::{self, RecvTimeoutError};
    use std::time::Duration;

    use super::*;

    #[test]
    fn no_thread_exits_while_a_runtime_is_detaching() {
        thread_local!(static ALIVE: std::cell::Cell<Option<mpsc::Sender<()>>> = const {
            std::cell::Cell::new(None)
        });
        let runtime = runtime_builder().worker_threads(1).build().unwrap();
        let (alive, exited) = mpsc::channel();
        runtime.block_on(runtime.spawn_blocking(|| ALIVE.set(Some(alive)))).unwrap();
        let detaching = DETACHING.write();
        runtime.shutdown_background();
        assert_eq!(exited.recv_timeout(Duration::from_millis(200)), Err(RecvTimeoutError::Timeout));
        drop(detaching);
        assert!(exited.recv().is_err());
    }
}
