//! The purgatory completes operations exactly once, in order, with no missed wakeups (F02, F04,
//! P05).

use replication::purgatory::{
    DelayedOperation, Purgatory, StandingWatch, Trigger, Watch, WatchHandle,
};
use replication::time::Instant;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Arc, Mutex};
use std::time::Duration;

fn at(ms: u64) -> Instant {
    Instant(Duration::from_millis(ms))
}

/// Satisfied once the shared counter reaches `wants`.
#[derive(Debug)]
struct Wait {
    name: u32,
    counter: Arc<AtomicUsize>,
    wants: usize,
    evaluations: Arc<AtomicUsize>,
    /// Increments the counter after this evaluation, to simulate a concurrent change.
    bump_at: Option<usize>,
}

impl DelayedOperation for Wait {
    type Key = u32;
    fn is_satisfied(&self, _: Trigger<'_, u32>) -> bool {
        let seen = self.counter.load(Ordering::SeqCst) >= self.wants;
        let evaluation = self.evaluations.fetch_add(1, Ordering::SeqCst);
        if self.bump_at == Some(evaluation) {
            self.counter.fetch_add(1, Ordering::SeqCst);
        }
        seen
    }
}

fn wait(name: u32, counter: &Arc<AtomicUsize>, wants: usize) -> Wait {
    Wait { name, counter: counter.clone(), wants, evaluations: Arc::default(), bump_at: None }
}

fn parked(watch: Watch<Wait>) -> WatchHandle<Wait> {
    match watch {
        Watch::Parked(handle) => handle,
        Watch::Satisfied(wait) => panic!("{wait:?} was satisfied"),
    }
}

fn names(operations: Vec<Wait>) -> Vec<u32> {
    operations.into_iter().map(|operation| operation.name).collect()
}

#[test]
fn an_operation_completes_at_once_when_it_is_satisfied() {
    let purgatory = Purgatory::new();
    let counter = Arc::new(AtomicUsize::new(1));
    let watch = purgatory.watch(wait(1, &counter, 1), &[1], at(10));
    assert!(matches!(watch, Watch::Satisfied(_)));
    assert_eq!((purgatory.delayed(), purgatory.watched()), (0, 0));
}

#[test]
fn f04_a_change_just_before_registration_is_not_missed() {
    let purgatory = Purgatory::new();
    let counter = Arc::new(AtomicUsize::new(0));
    let racing = Wait { bump_at: Some(0), ..wait(1, &counter, 1) };
    let watch = purgatory.watch(racing, &[1], at(10));
    assert!(matches!(watch, Watch::Satisfied(_)));
    assert_eq!(purgatory.delayed(), 0);
    assert!(purgatory.check(&1).is_empty());
}

#[test]
fn check_returns_satisfied_operations_once_in_registration_order() {
    let purgatory = Purgatory::new();
    let counter = Arc::new(AtomicUsize::new(0));
    parked(purgatory.watch(wait(1, &counter, 2), &[1, 2], at(10)));
    parked(purgatory.watch(wait(2, &counter, 1), &[2, 1], at(5)));
    parked(purgatory.watch(wait(3, &counter, 1), &[1], at(7)));
    assert!(purgatory.check(&1).is_empty());
    counter.store(1, Ordering::SeqCst);
    assert!(purgatory.check(&3).is_empty(), "the key has no watchers");
    assert_eq!(names(purgatory.check(&1)), [2, 3]);
    assert!(purgatory.check(&2).is_empty(), "2 is gone from its other key too");
    assert_eq!((purgatory.delayed(), purgatory.waiting_under(&1)), (1, 1));
    counter.store(2, Ordering::SeqCst);
    assert_eq!(names(purgatory.check(&2)), [1]);
    assert_eq!(purgatory.delayed(), 0);
    assert!(names(purgatory.expire(at(100))).is_empty());
}

#[test]
fn operations_expire_exactly_on_time_and_in_order() {
    let purgatory = Purgatory::new();
    let counter = Arc::new(AtomicUsize::new(0));
    for (name, deadline) in [(1, 10), (2, 5), (3, 5)] {
        parked(purgatory.watch(wait(name, &counter, 1), &[name], at(deadline)));
    }
    assert_eq!(purgatory.next_deadline(), Some(at(5)));
    assert!(purgatory.expire(at(4)).is_empty());
    assert_eq!(names(purgatory.expire(at(5))), [2, 3]);
    counter.store(1, Ordering::SeqCst);
    assert!(purgatory.check(&2).is_empty(), "already expired");
    assert_eq!(names(purgatory.expire(at(10))), [1]);
    assert_eq!(purgatory.next_deadline(), None);
}

#[test]
fn p05_a_cancelled_operation_is_returned_once_and_never_completes() {
    let purgatory = Purgatory::new();
    let counter = Arc::new(AtomicUsize::new(0));
    let handle = parked(purgatory.watch(wait(1, &counter, 1), &[1], at(10)));
    assert_eq!(purgatory.cancel(&handle).map(|wait| wait.name), Some(1));
    assert!(purgatory.cancel(&handle).is_none());
    counter.store(1, Ordering::SeqCst);
    assert!(purgatory.check(&1).is_empty());
    assert!(purgatory.expire(at(20)).is_empty());
    assert_eq!((purgatory.delayed(), purgatory.watched()), (0, 0));
}

#[test]
fn completed_entries_under_other_keys_are_purged() {
    // A list of this length is purged before it grows.
    const MAX_ENTRIES_PER_KEY: usize = 17;
    let purgatory = Purgatory::new();
    let counter = Arc::new(AtomicUsize::new(0));
    let keys: Vec<u32> = (0..100).collect();
    for round in 0..1100 {
        counter.store(0, Ordering::SeqCst);
        parked(purgatory.watch(wait(round, &counter, 1), &keys, at(10)));
        assert!(purgatory.watched() <= 100 * MAX_ENTRIES_PER_KEY, "completed entries leak");
        counter.store(1, Ordering::SeqCst);
        assert_eq!(purgatory.check(&7).len(), 1);
    }
    assert_eq!(purgatory.delayed(), 0);
    parked(purgatory.watch(wait(0, &counter, 9), &[5], at(10)));
    assert_eq!(names(purgatory.drain()), [0]);
    assert_eq!((purgatory.delayed(), purgatory.watched()), (0, 0));
}

#[test]
fn sweeping_costs_a_constant_number_of_entries_per_completion() {
    const ENTRIES: usize = 10_000;
    const COMPLETIONS: usize = 12_000;
    for keys in [vec![0], (0..50).collect()] {
        let purgatory = Purgatory::new();
        let counter = Arc::new(AtomicUsize::new(0));
        for _ in 0..ENTRIES / keys.len() {
            parked(purgatory.watch(wait(0, &counter, usize::MAX), &keys, at(10)));
        }
        let (mut sweeps, mut swept) = (0, true);
        for round in 0..COMPLETIONS {
            // Only a sweep removes the entry under 101, so its absence reveals one.
            let keys: &[u32] = if swept { &[100, 101] } else { &[100] };
            parked(purgatory.watch(wait(1, &counter, round + 1), keys, at(10)));
            counter.store(round + 1, Ordering::SeqCst);
            assert_eq!(names(purgatory.check(&100)), [1]);
            swept = purgatory.watched() == ENTRIES;
            sweeps += usize::from(swept);
        }
        assert!(sweeps > 1, "completed entries leak");
        assert!(sweeps * ENTRIES <= 3 * COMPLETIONS, "{sweeps} sweeps of {ENTRIES} entries");
    }
}

#[test]
fn completed_entries_are_swept_as_a_backlog_expires() {
    let purgatory = Purgatory::new();
    let counter = Arc::new(AtomicUsize::new(0));
    for key in 0..10_000 {
        parked(purgatory.watch(wait(key, &counter, 1), &[key], at(u64::from(key))));
    }
    for now in (0..=10_000).step_by(100) {
        purgatory.expire(at(now));
        let (watched, delayed) = (purgatory.watched(), purgatory.delayed());
        assert!(watched <= 2 * delayed + 1000, "{watched} entries for {delayed} operations");
    }
}

#[test]
fn with_many_threads_every_operation_completes_exactly_once() {
    const OPERATIONS: usize = 400;
    let purgatory = Arc::new(Purgatory::new());
    let counter = Arc::new(AtomicUsize::new(0));
    let completed = Arc::new(Mutex::new(Vec::new()));
    let checkers: Vec<_> = (0..3u32)
        .map(|_| {
            let (purgatory, counter, completed) =
                (purgatory.clone(), counter.clone(), completed.clone());
            std::thread::spawn(move || {
                for _ in 0..OPERATIONS {
                    counter.fetch_add(1, Ordering::SeqCst);
                    for key in 0..4 {
                        let done = names(purgatory.check(&key));
                        completed.lock().unwrap().extend(done);
                    }
                }
            })
        })
        .collect();
    for name in 0..OPERATIONS {
        let key = name as u32 % 4;
        let operation = wait(name as u32, &counter, name * 3);
        match purgatory.watch(operation, &[key, (key + 1) % 4], at(10)) {
            Watch::Satisfied(done) => completed.lock().unwrap().push(done.name),
            Watch::Parked(_) => {}
        }
    }
    for checker in checkers {
        checker.join().unwrap();
    }
    // Every change was followed by a check, so no satisfied operation can remain.
    assert_eq!(purgatory.delayed(), 0);
    let mut completed = completed.lock().unwrap().clone();
    completed.sort_unstable();
    assert_eq!(completed, (0..OPERATIONS as u32).collect::<Vec<_>>());
}

#[test]
fn a_standing_watch_is_reused_by_the_next_operation() {
    let purgatory = Purgatory::new();
    let counter = Arc::new(AtomicUsize::new(0));
    parked(purgatory.watch_standing(wait(1, &counter, 1), &[1, 2], at(10)));
    let mut expired = purgatory.expire_standing(at(10));
    let standing_watch =
        expired.pop().and_then(|expired| expired.standing).expect("a standing watch");
    for key in [1, 2] {
        assert!(purgatory.check(&key).is_empty(), "no operation is waiting");
    }
    assert_eq!((purgatory.delayed(), purgatory.watched()), (0, 2), "still registered");
    parked(purgatory.watch_again(standing_watch, wait(2, &counter, 1), at(20)));
    assert_eq!((purgatory.delayed(), purgatory.watched()), (1, 2));
    assert_eq!(purgatory.next_deadline(), Some(at(20)));
    counter.store(1, Ordering::SeqCst);
    assert_eq!(names(purgatory.check(&2)), [2], "woken under its second key");
    assert!(purgatory.check(&1).is_empty());
    assert_eq!((purgatory.delayed(), purgatory.watched()), (0, 0), "completion ends the watch");
    assert!(purgatory.expire(at(30)).is_empty(), "the deadline was cancelled");
}

#[test]
fn a_standing_watch_ends_on_drop_or_cancellation() {
    let purgatory = Purgatory::new();
    let counter = Arc::new(AtomicUsize::new(0));
    parked(purgatory.watch_standing(wait(1, &counter, 1), &[1], at(10)));
    drop(purgatory.expire_standing(at(10)));
    assert!(purgatory.check(&1).is_empty());
    assert_eq!(purgatory.watched(), 0, "dropped");
    let handle = parked(purgatory.watch_standing(wait(2, &counter, 1), &[1], at(10)));
    assert!(purgatory.cancel(&handle).is_some());
    assert!(purgatory.check(&1).is_empty());
    assert_eq!(purgatory.watched(), 0, "cancelled");
    parked(purgatory.watch_checked(wait(3, &counter, 1), &[1], at(10)));
    let expired = purgatory.expire_standing(at(10));
    assert!(expired[0].standing.is_none(), "not a standing watch");
}

#[test]
fn reusing_a_standing_watch_detects_an_intervening_change() {
    let purgatory = Purgatory::new();
    let counter = Arc::new(AtomicUsize::new(0));
    parked(purgatory.watch_standing(wait(1, &counter, 1), &[1], at(10)));
    let standing_watch =
        purgatory.expire_standing(at(10)).remove(0).standing.expect("a standing watch");
    counter.store(1, Ordering::SeqCst);
    assert!(purgatory.check(&1).is_empty(), "no operation is waiting");
    let watch = purgatory.watch_again(standing_watch, wait(2, &counter, 1), at(20));
    assert!(matches!(watch, Watch::Satisfied(_)));
    assert_eq!(purgatory.delayed(), 0);
}

/// Expires the only operation and returns its standing watch.
fn standing_watch(purgatory: &Purgatory<Wait>, at_ms: u64) -> StandingWatch<Wait> {
    purgatory.expire_standing(at(at_ms)).remove(0).standing.expect("a standing watch")
}

#[test]
fn cached_state_is_dropped_on_a_key_change_or_with_the_watch() {
    let purgatory = Purgatory::new();
    let counter = Arc::new(AtomicUsize::new(0));
    let cached = Arc::new(());
    parked(purgatory.watch_standing(wait(1, &counter, 1), &[1, 2], at(10)));
    let first = standing_watch(&purgatory, 10);
    first.cache_state(Box::new(cached.clone()));
    assert!(purgatory.check(&3).is_empty());
    assert_eq!(Arc::strong_count(&cached), 2, "an unrelated key changed");
    assert!(purgatory.check(&2).is_empty());
    assert_eq!(Arc::strong_count(&cached), 1, "a watched key changed");
    assert!(first.take_cached_state().is_none());
    first.cache_state(Box::new(cached.clone()));
    assert!(first.take_cached_state().is_some(), "no change since");
    first.cache_state(Box::new(cached.clone()));
    drop(first);
    assert_eq!(Arc::strong_count(&cached), 1, "the watch was dropped");
}

#[test]
fn a_reused_standing_watch_does_not_leak() {
    let purgatory = Purgatory::new();
    let counter = Arc::new(AtomicUsize::new(0));
    let handle = parked(purgatory.watch_standing(wait(0, &counter, 9), &[1], at(10)));
    for turn in 1..5 {
        let standing_watch = standing_watch(&purgatory, 10 * turn);
        parked(purgatory.watch_again(
            standing_watch,
            wait(turn as u32, &counter, 9),
            at(10 * turn + 10),
        ));
    }
    drop(standing_watch(&purgatory, 50));
    assert!(purgatory.check(&1).is_empty());
    assert_eq!(handle.holders(), 1, "no other references remain");
    assert_eq!((purgatory.watched(), Arc::strong_count(&counter)), (0, 1));
}

#[test]
fn a_stale_handle_does_not_cancel_the_next_operation() {
    let purgatory = Purgatory::new();
    let counter = Arc::new(AtomicUsize::new(0));
    let first = parked(purgatory.watch_standing(wait(1, &counter, 9), &[1], at(10)));
    let standing_watch = standing_watch(&purgatory, 10);
    let second = parked(purgatory.watch_again(standing_watch, wait(2, &counter, 9), at(20)));
    assert!(purgatory.cancel(&first).is_none(), "already expired");
    assert_eq!(purgatory.delayed(), 1);
    assert_eq!(purgatory.cancel(&second).map(|wait| wait.name), Some(2));
}
