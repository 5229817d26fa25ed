//! Runs blocking file operations concurrently. Syncs issued together share a journal commit, so a
//! thousand of them take far less than a thousand times as long as one.

use parking_lot::Mutex;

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
    run_on_threads(threads, &|| {
        while let Some((item, result)) = next() {
            *result.lock() = Some(work(item));
        }
    });
    drop(queue);
    results.into_iter().filter_map(Mutex::into_inner).collect()
}

fn run_on_threads(threads: usize, drain: &(dyn Fn() + Sync)) {
    std::thread::scope(|scope| {
        // If the system has no more threads, the remaining ones do the work.
        let spawn =
            |_| std::thread::Builder::new().name("disk-io".into()).spawn_scoped(scope, drain);
        let running: Vec<_> = (1..threads).map(spawn).map_while(Result::ok).collect();
        drain();
        for thread in running {
            if let Err(panic) = thread.join() {
                std::panic::resume_unwind(panic);
            }
        }
    });
}
