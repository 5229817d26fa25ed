//! Performs runs on threads. The caller decides how many go on at a time.

use std::panic::{AssertUnwindSafe, catch_unwind, resume_unwind};
use std::sync::mpsc::{self, Receiver, Sender};
use std::thread::{self, Scope};
use std::time::Duration;

pub(crate) struct Pool<'scope, 'env, T> {
    scope: &'scope Scope<'scope, 'env>,
    sender: Sender<thread::Result<T>>,
    finished: Receiver<thread::Result<T>>,
    /// The number of jobs whose results have not been taken.
    pub(crate) running: usize,
}

impl<'scope, 'env, T: Send + 'scope> Pool<'scope, 'env, T> {
    pub(crate) fn new(scope: &'scope Scope<'scope, 'env>) -> Self {
        let (sender, finished) = mpsc::channel();
        Self { scope, sender, finished, running: 0 }
    }

    pub(crate) fn start(&mut self, job: impl FnOnce() -> T + Send + 'scope) {
        let sender = self.sender.clone();
        self.scope.spawn(move || drop(sender.send(catch_unwind(AssertUnwindSafe(job)))));
        self.running += 1;
    }

    /// The next result, unless none comes in time. A job's panic resumes here.
    pub(crate) fn wait(&mut self, timeout: Duration) -> Option<T> {
        let result = self.finished.recv_timeout(timeout).ok()?;
        self.running -= 1;
        Some(result.unwrap_or_else(|panic| resume_unwind(panic)))
    }
}

/// Works on `jobs` items at a time, and passes on each result with its index. No further item is
/// begun once `on_result` has returned false.
pub(crate) fn for_each<I: Sync, T: Send>(
    items: &[I],
    jobs: usize,
    work: impl Fn(&I) -> T + Sync,
    mut on_result: impl FnMut(usize, T) -> bool,
) {
    let (work, mut waiting, mut goes_on) = (&work, items.iter().enumerate(), true);
    thread::scope(|scope| {
        let mut pool = Pool::new(scope);
        loop {
            for (index, item) in
                waiting.by_ref().take(if goes_on { jobs - pool.running } else { 0 })
            {
                pool.start(move || (index, work(item)));
            }
            if pool.running == 0 {
                return;
            } else if let Some((index, result)) = pool.wait(Duration::MAX) {
                goes_on &= on_result(index, result);
            }
        }
    });
}

/// The result for each item, in their order.
pub(crate) fn map<I: Sync, T: Send>(
    items: &[I],
    jobs: usize,
    work: impl Fn(&I) -> T + Sync,
) -> Vec<T> {
    let mut results = std::collections::BTreeMap::new();
    for_each(items, jobs, work, |index, result| results.insert(index, result).is_none());
    results.into_values().collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn results_keep_their_order_and_no_item_is_begun_after_a_refusal() {
        assert_eq!(map(&[3, 1, 2], 2, |number| number * 2), [6, 2, 4]);
        let mut seen = Vec::new();
        let refuse = |index, ()| {
            seen.push(index);
            false
        };
        for_each(&[(); 5], 2, |()| (), refuse);
        seen.sort_unstable();
        assert_eq!(seen, [0, 1]);
    }
}
