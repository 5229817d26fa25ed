//! Selects the requests of a user's program that a transcript shows, and folds what is routine.

use std::time::Duration;

use testkit::harness::EventSummary;
use testkit::model::internal::{ApiKey, Call};
use testkit::model::journal::{Cursor, Entry, Event, Journal};

use crate::file::printable;

/// The legend's additional line in a run with a program.
pub(crate) const LEGEND: &str =
    "        > a request of the program, at its end; ... what is folded since the previous step";
/// The most successful requests that are shown between two steps.
const MAX_ROUTINE: usize = 40;
/// The most requests with errors, faults or retries that are shown between two steps.
const MAX_NOTABLE: usize = 200;
/// The events that every write causes.
const REPLICATION: [&str; 4] =
    ["AppendedAsLeader", "AppendedAsFollower", "FollowerProgressed", "HighWatermarkMoved"];
/// The effects of client faults, which the request's own line has.
const FAULT_EFFECTS: [&str; 3] = ["ProduceAnswered", "ProduceRefused", "RequestRefused"];

/// A transcript's position in the client journal.
pub(crate) struct Requests {
    journal: Journal,
    cursor: Cursor,
    /// The start of the journal on the transcript's clock.
    origin: Duration,
}

/// The lines for one interval of a run.
#[derive(Default)]
pub(crate) struct Excerpt {
    /// The text of each request, with its time.
    pub(crate) lines: Vec<(Duration, String)>,
    /// What is left out.
    pub(crate) folded: Option<String>,
}

/// Whether a transcript with a program leaves an event out.
pub(crate) fn is_folded(event: &EventSummary) -> bool {
    REPLICATION.contains(&event.kind) || FAULT_EFFECTS.contains(&event.kind)
}

/// Whether an entry is notable, or `None` if it gets no line at all.
fn is_notable(entry: &Entry) -> Option<bool> {
    let Some(request) = Call::of(entry) else {
        return matches!(entry.event, Event::CoordinatorMoved { .. }).then_some(true);
    };
    let has_failed = !request.succeeded() && request.acks != Some(0) || !request.errors.is_empty();
    let is_retry = request.partitions.iter().any(|it| it.retry);
    if !request.faults.is_empty() || is_retry {
        return Some(true);
    }
    // Clients negotiate versions through an error, and abandon their last poll when they close.
    let is_empty_poll = request.is_empty_poll() && request.errors.is_empty();
    let is_discovery = request.is_lookup() && (!has_failed || request.api == ApiKey::ApiVersions);
    (!request.is_idle() && !is_empty_poll && !is_discovery).then_some(has_failed)
}

impl Requests {
    pub(crate) fn new(journal: Journal, origin: Duration) -> Self {
        Self { journal, cursor: Cursor::default(), origin }
    }

    /// Describes the requests since the last call, during which `events` happened.
    pub(crate) fn excerpt(&mut self, events: &[EventSummary]) -> Excerpt {
        let missed = self.cursor.missed();
        let entries = self.cursor.advance(&self.journal).entries;
        let (mut lines, mut routine, mut notable) = (Vec::new(), 0_usize, 0_usize);
        for entry in entries.iter().filter(|entry| entry.is_from_program()) {
            let (count, limit) = match is_notable(entry) {
                Some(true) => (&mut notable, MAX_NOTABLE),
                Some(false) => (&mut routine, MAX_ROUTINE),
                None => continue,
            };
            *count += 1;
            if *count <= limit {
                lines.push((self.origin + entry.at(), printable(&entry.to_string())));
            }
        }
        let folded = [
            (
                events.iter().filter(|it| REPLICATION.contains(&it.kind)).count(),
                "replication events",
            ),
            (routine.saturating_sub(MAX_ROUTINE), "successful requests"),
            (notable.saturating_sub(MAX_NOTABLE), "failed or retried requests"),
            ((self.cursor.missed() - missed) as usize, "dropped journal entries"),
        ];
        let folded = folded.iter().filter(|(count, _)| *count > 0);
        let folded = folded.map(|(count, what)| format!("{what}: {count}"));
        Excerpt { lines, folded: folded.reduce(|all, next| format!("{all}, {next}")) }
    }
}
