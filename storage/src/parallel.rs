//! Runs blocking file operations concurrently. Syncs issued together share a journal commit, so a
//! thousand of them take far less than a thousand times as long as one.

use std::sync::mpsc;
use std::thread::ScopedJoinHandle;
use std::time::Duration;

use parking_lot::Mutex;

/// Threads are doubled whenever no item finishes for this long. On a fast disk the work is mostly
/// CPU time, and dozens of runnable threads would delay the ones that serve requests.
const STALL: Duration = Duration::from_millis(5);
const INITIAL_THREADS: usize = 2;

/// Applies `work` to every item on up to `threads` threads, including the caller's, and returns the
/// results in order. With one thread, or without the `host` feature, the items run in order on the
/// caller's thread, which keeps simulations deterministic.
///
/// ```
/// assert_eq!(storage::map_in_parallel(vec![1, 2, 3], 2, |n| n * 10), [10, 20, 30]);
/// ```
pub fn map_in_parallel<T: Send, R: Send>(
    items: Vec<T>,
    threads: usize,
    work: impl Fn(T) -> R + Sync,
) -> Vec<R> {
    let threads = threads.min(items.len());
    if cfg!(not(feature = "host")) || threads <= 1 {
        return items.into_iter().map(work).collect();
    }
    let results: Vec<Mutex<Option<R>>> = items.iter().map(|_| Mutex::new(None)).collect();
    let queue = Mutex::new(items.into_iter().zip(&results));
    let next = || queue.lock().next();
    run_on_threads(threads, results.len(), &|| {
        next().map(|(item, result)| *result.lock() = Some(work(item))).is_some()
    });
    drop(queue);
    results.into_iter().filter_map(Mutex::into_inner).collect()
}

/// Calls `step` until it returns false, which it does after `items` calls.
fn run_on_threads(threads: usize, items: usize, step: &(dyn Fn() -> bool + Sync)) {
    let (finished, progress) = mpsc::channel();
    let drain = || {
        while step() {
            let _ = finished.send(());
        }
    };
    std::thread::scope(|scope| {
        let spawn =
            |_| std::thread::Builder::new().name("disk-io".into()).spawn_scoped(scope, drain);
        let mut running: Vec<ScopedJoinHandle<'_, ()>> = Vec::new();
        let (mut wanted, mut left) = (INITIAL_THREADS, items);
        while left > 0 {
            running
                .extend((running.len()..wanted.min(threads - 1)).map(spawn).map_while(Result::ok));
            if running.len() < wanted {
                // The limit is reached, or the system has no more threads.
                break;
            }
            match progress.recv_timeout(STALL) {
                Ok(()) => left -= 1,
                Err(_) => wanted *= 2,
            }
        }
        drain();
        for thread in running {
            if let Err(panic) = thread.join() {
                std::panic::resume_unwind(panic);
            }
        }
    });
}

#[cfg(all(test, feature = "host"))]
mod tests {
    use std::sync::Barrier;

    use super::*;

    #[test]
    fn threads_are_added_while_work_is_blocked() {
        let barrier = Barrier::new(20);
        let doubled = map_in_parallel((0..20).collect(), 64, |item: i32| {
            barrier.wait();
            item * 2
        });
        assert_eq!(doubled, (0..40).step_by(2).collect::<Vec<_>>());
    }
}
