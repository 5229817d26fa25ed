//! Joins the results of several asynchronous calls.

use std::sync::Arc;

use parking_lot::Mutex;

struct Pending<T, F> {
    results: Vec<Option<T>>,
    missing: usize,
    on_complete: Option<F>,
}

/// Returns `count` callbacks. Once all have run, `on_complete` receives their arguments in the
/// order of the callbacks, with no lock held. If `count` is zero, it runs at once.
pub(crate) fn gather<T: Send + 'static, F: FnOnce(Vec<T>) + Send + 'static>(
    count: usize,
    on_complete: F,
) -> impl Iterator<Item = Box<dyn FnOnce(T) + Send>> {
    let mut on_complete = Some(on_complete);
    if let Some(on_complete) = on_complete.take_if(|_| count == 0) {
        on_complete(Vec::new());
    }
    let results = (0..count).map(|_| None).collect();
    let pending = Arc::new(Mutex::new(Pending { results, missing: count, on_complete }));
    (0..count).map(move |slot| -> Box<dyn FnOnce(T) + Send> {
        let pending = pending.clone();
        Box::new(move |result| {
            let mut pending = pending.lock();
            pending.results[slot] = Some(result);
            pending.missing -= 1;
            if pending.missing == 0
                && let Some(on_complete) = pending.on_complete.take()
            {
                let results = std::mem::take(&mut pending.results);
                drop(pending);
                on_complete(results.into_iter().flatten().collect());
            }
        })
    })
}
