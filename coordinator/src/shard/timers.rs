//! Keyed timers that fire in deadline order, with ties broken by key.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use replication::time::Instant;

/// Identifies a timer.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub(crate) enum TimerKey {
    /// Periodic offset expiration check.
    OffsetExpiry,
    /// Deadline of a classic group's join phase.
    ClassicJoin { group: Arc<str> },
    /// Deadline for a classic group's members to send SyncGroup.
    ClassicSync { group: Arc<str> },
    /// Session timeout of a classic group's member or pending member.
    ClassicMember { group: Arc<str>, member: Arc<str> },
    /// Session timeout of a consumer group member.
    ConsumerSession { group: Arc<str>, member: Arc<str> },
    /// Deadline for a consumer group member to revoke partitions.
    ConsumerRebalance { group: Arc<str>, member: Arc<str> },
    /// Deadline for a classic member of a consumer group to rejoin.
    ConsumerJoin { group: Arc<str>, member: Arc<str> },
    /// Deadline for a classic member of a consumer group to send SyncGroup.
    ConsumerSync { group: Arc<str>, member: Arc<str> },
    /// Refresh of a consumer group's regular expressions.
    ConsumerRegex { group: Arc<str> },
    /// Session timeout of a share group member.
    ShareSession { group: Arc<str>, member: Arc<str> },
}

/// Timers indexed by key and by deadline.
#[derive(Clone, Default, Debug)]
pub(crate) struct Timers {
    at: BTreeMap<TimerKey, Instant>,
    queue: BTreeSet<(Instant, TimerKey)>,
}

impl Timers {
    /// Sets or replaces the key's deadline.
    pub(crate) fn set(&mut self, key: TimerKey, at: Instant) {
        if let Some(before) = self.at.insert(key.clone(), at) {
            self.queue.remove(&(before, key.clone()));
        }
        self.queue.insert((at, key));
    }

    /// Cancels the timer, if set.
    pub(crate) fn cancel(&mut self, key: &TimerKey) {
        if let Some(at) = self.at.remove(key) {
            self.queue.remove(&(at, key.clone()));
        }
    }

    /// The key's deadline, if set.
    pub(crate) fn get(&self, key: &TimerKey) -> Option<Instant> {
        self.at.get(key).copied()
    }

    /// The earliest deadline.
    pub(crate) fn next(&self) -> Option<Instant> {
        self.queue.first().map(|(at, _)| *at)
    }

    /// Removes and returns the earliest due timer.
    pub(crate) fn pop_due(&mut self, now: Instant) -> Option<TimerKey> {
        if self.next()? > now {
            return None;
        }
        let (_, key) = self.queue.pop_first()?;
        self.at.remove(&key);
        Some(key)
    }

    /// Cancels all timers.
    pub(crate) fn clear(&mut self) {
        *self = Timers::default();
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::*;

    fn at(ms: u64) -> Instant {
        Instant(Duration::from_millis(ms))
    }

    fn join(group: &str) -> TimerKey {
        TimerKey::ClassicJoin { group: group.into() }
    }

    #[test]
    fn timers_fire_in_order_and_can_be_rescheduled() {
        let mut timers = Timers::default();
        timers.set(join("a"), at(10));
        timers.set(join("b"), at(5));
        timers.set(join("a"), at(3));
        timers.set(join("c"), at(4));
        timers.cancel(&join("c"));
        assert_eq!(timers.next(), Some(at(3)));
        assert_eq!(timers.pop_due(at(2)), None);
        assert_eq!(timers.pop_due(at(20)), Some(join("a")));
        assert_eq!(timers.pop_due(at(20)), Some(join("b")));
        assert_eq!(timers.pop_due(at(20)), None);
        assert_eq!(timers.get(&join("a")), None);
    }
}
