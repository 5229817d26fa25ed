//! Keeps the lab's own client journal on, except under heavy load.
//!
//! A broker waits for the journal before it responds, which would slow a benchmark down.

use std::time::{Duration, Instant};

use parking_lot::Mutex;
use testkit::model::journal::{Entry, Journal, Record};
use testkit::real::follow::SharedCluster;

use crate::Recording;

/// The load is measured over this time.
const INTERVAL: Duration = Duration::from_secs(1);
const MAX_ENTRIES: usize = 1000;
const MAX_RECORD_BYTES: usize = 2 << 20;
/// How long the journal stays off.
const PAUSE: Duration = Duration::from_secs(30);

/// What the clients have sent in the current interval.
#[derive(Debug, Default)]
struct Load {
    entries: usize,
    record_bytes: usize,
}

impl Load {
    /// Adds entries, and returns whether the load is now too heavy.
    fn add(&mut self, entries: &[Entry]) -> bool {
        let batches = entries.iter().filter_map(Entry::request).flat_map(|it| &it.partitions);
        self.record_bytes +=
            batches.flat_map(|it| &it.records).map(Record::size_bytes).sum::<usize>();
        self.entries += entries.len();
        self.entries > MAX_ENTRIES || self.record_bytes > MAX_RECORD_BYTES
    }
}

#[derive(Debug)]
pub(super) struct ClientJournal {
    /// The zero of the recording's clock.
    origin: Instant,
    /// `None` while the journal is off.
    load: Option<Load>,
    /// When the interval or the pause ends.
    until: Instant,
}

impl ClientJournal {
    pub(super) fn new(origin: Instant) -> Self {
        Self { origin, load: None, until: origin }
    }

    /// Records the journal's new entries, and turns it on or off if that is due. A pause lasts
    /// until a page `is_shown`.
    pub(super) fn update(
        &mut self,
        cluster: &SharedCluster,
        recording: &Mutex<Recording>,
        is_shown: bool,
    ) {
        let (now, origin) = (Instant::now(), self.origin);
        // A node that is slow to confirm a change still gets it, so its error is ignored.
        match &mut self.load {
            None if self.until == origin || (is_shown && now >= self.until) => {
                let journal = Journal::new(move || origin.elapsed());
                recording.lock().follow_journal(journal.clone());
                let _ = cluster.observe_clients(Some(journal));
                (self.load, self.until) = (Some(Load::default()), now + INTERVAL);
            }
            None => {}
            Some(load) => {
                let entries = recording.lock().read_journal();
                if load.add(&entries) {
                    let _ = cluster.observe_clients(None);
                    recording.lock().pause_journal();
                    (self.load, self.until) = (None, now + PAUSE);
                } else if now >= self.until {
                    (*load, self.until) = (Load::default(), now + INTERVAL);
                }
            }
        }
    }
}
