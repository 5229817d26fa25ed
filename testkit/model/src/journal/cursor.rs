//! An incremental reader of the journal that knows what it has missed.

use super::{Journal, Page};

/// A reader's position in a [`Journal`].
#[derive(Clone, Copy, Debug, Default)]
pub struct Cursor {
    next: u64,
    /// The entries that were evicted before this reader got to them.
    evicted: u64,
    /// The entries that never reached the journal.
    lost: u64,
}

impl Cursor {
    /// Returns the entries since the last call.
    pub fn advance(&mut self, journal: &Journal) -> Page {
        let start = journal.read_at_most(0, 0);
        self.lost = start.dropped - start.next;
        let page = journal.read(self.next);
        self.evicted += page.entries.first().map_or(page.next, |first| first.index) - self.next;
        self.next = page.next;
        page
    }

    /// The number of entries that this reader has not seen and never will.
    pub fn missed(&self) -> u64 {
        self.evicted + self.lost
    }
}
