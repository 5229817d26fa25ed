//! The values that something has had over time.

use std::collections::VecDeque;

/// A value's changes, in order of time.
#[derive(Debug, Default)]
pub(crate) struct History<T> {
    versions: VecDeque<(u64, T)>,
}

impl<T: Clone + Default + PartialEq> History<T> {
    /// The value after all changes at or before `at_us`.
    pub(crate) fn at(&self, at_us: u64) -> Option<&T> {
        let reached = self.versions.partition_point(|(since, _)| *since <= at_us);
        self.versions.get(reached.checked_sub(1)?).map(|(_, value)| value)
    }

    pub(crate) fn last(&self) -> Option<&T> {
        self.versions.back().map(|(_, value)| value)
    }

    /// When each value was set.
    pub(crate) fn change_times_us(&self) -> impl Iterator<Item = u64> {
        self.versions.iter().map(|(since, _)| *since)
    }

    /// When the newest value was set.
    pub(super) fn last_change_us(&self) -> u64 {
        self.versions.back().map_or(0, |(since, _)| *since)
    }

    /// Changes the newest value. A change that has no effect takes no memory.
    pub(super) fn update(&mut self, at_us: u64, change: impl FnOnce(&mut T)) {
        let mut value = self.last().cloned().unwrap_or_default();
        change(&mut value);
        match self.versions.back_mut() {
            Some((since, last)) if *since >= at_us => *last = value,
            Some((_, last)) if *last == value => {}
            _ => self.versions.push_back((at_us, value)),
        }
    }
}

/// Lets a recording measure and trim histories of different types together.
pub(super) trait Trim {
    fn len(&self) -> usize;

    /// Forgets the values that were replaced by `at_us`.
    fn trim(&mut self, at_us: u64);
}

impl<T> Trim for History<T> {
    fn len(&self) -> usize {
        self.versions.len()
    }

    fn trim(&mut self, at_us: u64) {
        let reached = self.versions.partition_point(|(since, _)| *since <= at_us);
        self.versions.drain(..reached.saturating_sub(1));
        self.versions.shrink_to(self.versions.len() * 2);
    }
}
