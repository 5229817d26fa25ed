//! Runs blocking file operations concurrently. Syncs issued together share a journal commit, so a
//! thousand of them take far less than a thousand times as long as one.

use std::sync::mpsc;
use std::thread::ScopedJoinHandle;
use std::time::{Duration, Instant};

use parking_lot::Mutex;

/// Threads are doubled whenever no item finishes for this long.
const STALL: Duration = Duration::from_millis(25);
/// An added thread exits after an item that took less than this. On a fast disk the work is mostly
/// CPU time, and dozens of runnable threads would delay the ones that serve requests.
const SLOW_ITEM: Duration = Duration::from_millis(200);
const INITIAL_THREADS: usize = 2;

/// Applies `work` to every item on up to `threads` threads, and returns the results in order.
/// With one thread, or without the `host` feature, the items run in order on the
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
    let drain = |is_added: bool| {
        let mut started = Instant::now();
        while step() {
            let _ = finished.send(());
            if is_added && started.elapsed() < SLOW_ITEM {
                break;
            }
            started = Instant::now();
        }
    };
    std::thread::scope(|scope| {
        let spawn = |is_added: bool| {
            let builder = std::thread::Builder::new().name("disk-io".into());
            builder.spawn_scoped(scope, move || drain(is_added)).ok()
        };
        let mut running: Vec<ScopedJoinHandle<'_, ()>> =
            (0..INITIAL_THREADS).map_while(|_| spawn(false)).collect();
        let mut left = items;
        while left > 0 {
            if progress.recv_timeout(STALL).is_ok() {
                left -= 1;
                continue;
            }
            let busy = running.iter().filter(|thread| !thread.is_finished()).count();
            if busy == 0 {
                // They panicked, or the system has no threads to spare.
                break;
            }
            let added = busy.min(threads.min(left).saturating_sub(busy));
            running.extend((0..added).map_while(|_| spawn(true)));
        }
        drain(false);
        for thread in running {
            if let Err(panic) = thread.join() {
                std::panic::resume_unwind(panic);
            }
        }
    });
}

#[cfg(all(test, feature = "host"))]
mod tests {
    use std::collections::HashSet;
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

    #[test]
    fn added_threads_exit_once_the_work_is_fast_again() {
        let barrier = Barrier::new(8);
        let threads = map_in_parallel((0..1000).collect(), 8, |item: i32| {
            if item < 8 {
                barrier.wait();
            }
            std::thread::sleep(Duration::from_micros(200));
            std::thread::current().id()
        });
        let late: HashSet<_> = threads[900..].iter().collect();
        assert!(late.len() < 8, "every thread was kept");
    }
}
