//! The pending events, ordered by time and then by insertion.

use std::collections::BTreeMap;

use replication::time::Instant;

/// Bounds the cost of an insertion into [`EventQueue::soon`].
const MAX_SOON: usize = 32;

type Key = (Instant, u64);

/// Most pending events are distant timeouts, but most new ones are messages that are due next.
/// Those pass through a short vector, which allocates nothing, and never enter the tree.
pub(super) struct EventQueue<E> {
    /// In descending order. Each is earlier than everything in `later`.
    soon: Vec<(Key, E)>,
    later: BTreeMap<Key, E>,
    sequence: u64,
}

impl<E> EventQueue<E> {
    pub(super) fn new() -> Self {
        Self { soon: Vec::new(), later: BTreeMap::new(), sequence: 0 }
    }

    pub(super) fn push(&mut self, at: Instant, event: E) {
        self.sequence += 1;
        let key = (at, self.sequence);
        if self.later.first_key_value().is_some_and(|(first, _)| *first < key) {
            self.later.insert(key, event);
            return;
        }
        self.soon.insert(self.soon.partition_point(|(other, _)| *other > key), (key, event));
        if self.soon.len() > MAX_SOON {
            let (key, event) = self.soon.remove(0);
            self.later.insert(key, event);
        }
    }

    pub(super) fn pop(&mut self) -> Option<(Instant, E)> {
        self.soon.pop().or_else(|| self.later.pop_first()).map(|((at, _), event)| (at, event))
    }

    /// The time of the event that [`EventQueue::pop`] returns next.
    pub(super) fn next_at(&self) -> Option<Instant> {
        let soon = self.soon.last().map(|(key, _)| key);
        soon.or_else(|| self.later.keys().next()).map(|(at, _)| *at)
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;
    use std::time::Duration;

    use super::*;
    use crate::random::SimRandom;

    #[test]
    fn events_are_ordered_by_time_and_then_by_insertion() {
        let mut random = SimRandom::new(1);
        let (mut queue, mut expected) = (EventQueue::new(), BTreeSet::new());
        for event in 0..20_000 {
            // The queue alternately grows well past `MAX_SOON` and runs empty.
            if random.below(10) < if event / 500 % 2 == 0 { 8 } else { 1 } {
                let at = Instant(Duration::from_millis(random.below(50)));
                queue.push(at, event);
                expected.insert((at, event));
            } else {
                assert_eq!(queue.pop(), expected.pop_first());
            }
            assert_eq!(queue.next_at(), expected.first().map(|(at, _)| *at));
        }
    }
}
