//! A weighted semaphore that bounds how many clusters run at once.
//!
//! Most tests wait for timeouts, so several can share a core. Too many would starve heartbeats and
//! fence healthy brokers. Take one permit per test, before starting anything, so that it is dropped
//! last. `HIGHWATER_TEST_CLUSTERS` overrides the capacity; 1 runs the clusters one at a time.
//!
//! cargo-nextest starts a process for each test, so the semaphore bounds nothing there. The test
//! groups in `.config/nextest.toml` do, and a permit checks that its test is in a group that fits.

use std::num::NonZeroUsize;
use std::sync::LazyLock;

use tokio::sync::{Semaphore, SemaphorePermit};

const CLUSTERS_PER_CORE: usize = 3;

static CAPACITY: LazyLock<usize> = LazyLock::new(|| {
    match std::env::var("HIGHWATER_TEST_CLUSTERS").ok().filter(|value| !value.is_empty()) {
        Some(value) => match value.parse::<NonZeroUsize>() {
            Ok(capacity) => capacity.get(),
            Err(_) => panic!("HIGHWATER_TEST_CLUSTERS must be a positive integer, not {value:?}"),
        },
        None => CLUSTERS_PER_CORE * std::thread::available_parallelism().map_or(1, usize::from),
    }
});

/// Tokio's semaphore is fair, so light tests cannot starve a heavy one.
static SLOTS: LazyLock<Semaphore> = LazyLock::new(|| Semaphore::new(*CAPACITY));

/// For a test that mostly waits.
pub fn shared() -> SemaphorePermit<'static> {
    acquire(1)
}

/// For a test that keeps most of a core busy.
pub fn heavy() -> SemaphorePermit<'static> {
    assert_test_group(&["heavy", "exclusive"]);
    acquire(2)
}

/// For a test that needs the whole machine, such as a cluster of JVMs with short timeouts.
pub fn exclusive() -> SemaphorePermit<'static> {
    assert_test_group(&["exclusive"]);
    acquire(*CAPACITY)
}

fn assert_test_group(fitting: &[&str]) {
    if let Ok(group) = std::env::var("NEXTEST_TEST_GROUP") {
        let needed = fitting[0];
        assert!(fitting.contains(&&*group), "add this test to `{needed}` in .config/nextest.toml");
    }
}

fn acquire(slots: usize) -> SemaphorePermit<'static> {
    let runtime = tokio::runtime::Builder::new_current_thread().build().expect("a runtime");
    let permit = runtime.block_on(SLOTS.acquire_many(slots.min(*CAPACITY) as u32));
    permit.expect("the semaphore is never closed")
}
