//! An incremental reader of the journal that knows what it has missed.

use std::time::Duration;

use super::{Journal, Page};

/// A reader's position in a [`Journal`].
#[derive(Clone, Copy, Debug, Default)]
pub struct Cursor {
    /// The start of the journal that `next` refers to.
    started: Duration,
    next: u64,
    /// The entries that were evicted before this reader got to them, or that earlier journals lost.
    evicted: u64,
    /// The entries that never reached the journal.
    lost: u64,
}

impl Cursor {
    /// Returns the entries since the last call. A new journal is read from its start.
    pub fn advance(&mut self, journal: &Journal) -> Page {
        if journal.started() != self.started {
            *self = Self { started: journal.started(), evicted: self.missed(), ..Self::default() };
        }
        let store = journal.store.lock();
        self.lost = store.lost;
        let page = store.read(self.next, usize::MAX);
        let first = page.entries.first().map_or(page.next, |first| first.index);
        self.evicted += first.saturating_sub(self.next);
        self.next = page.next;
        page
    }

    /// The number of entries that this reader has not seen and never will.
    pub fn missed(&self) -> u64 {
        self.evicted + self.lost
    }
}
