//! The client's timeline: evidence, faults and restarts stand out, and routine requests are folded.

use std::time::Duration;

use maud::{Markup, html};
use scenarios::file::printable;
use scenarios::output::count;
use testkit::model::journal::{Entry, Event};

use crate::explain::has_failed;

/// In a timeline with more work than this, the work is folded too.
const MAX_UNFOLDED_WORK: usize = 60;
/// The limit on folded rows, and on the other rows that are not evidence.
const MAX_ROWS: usize = 400;
/// A shorter latency is not shown.
const SLOW: Duration = Duration::from_millis(100);
/// The requests that move records, offsets, partitions or transactions.
const WORK: [&str; 7] = [
    "Produce",
    "Fetch",
    "OffsetCommit",
    "TxnOffsetCommit",
    "OffsetFetch",
    "InitProducerId",
    "EndTxn",
];

#[derive(Clone, Copy, PartialEq, Eq)]
enum Kind {
    Routine,
    Work,
    Failure,
    Fault,
    Program,
}

#[derive(Clone, Copy)]
struct Row<'a> {
    entry: &'a Entry,
    kind: Kind,
    is_evidence: bool,
    is_folded: bool,
}

/// Returns `None` for the requests of the scenario's own steps.
fn kind_of(entry: &Entry, has_started: bool) -> Option<Kind> {
    Some(match &entry.event {
        Event::Program { .. } => Kind::Program,
        Event::Step { .. } if has_started => Kind::Fault,
        Event::Step { .. } | Event::CoordinatorMoved { .. } => Kind::Work,
        _ if !entry.is_from_program() => return None,
        Event::Request(request) if !request.faults.is_empty() => Kind::Fault,
        Event::Request(request) if has_failed(request) => Kind::Failure,
        Event::Request(request) => {
            let is_work = WORK.contains(&request.api.as_str()) || request.assignment.is_some();
            let has_records = request.partitions.iter().any(|it| it.end_offset.is_some());
            if is_work && (request.api != "Fetch" || has_records) {
                Kind::Work
            } else {
                Kind::Routine
            }
        }
        _ => Kind::Routine,
    })
}

pub(super) fn render(journal: &[Entry], evidence: &[usize], dropped_entries: u64) -> Markup {
    let start = journal.iter().position(|entry| matches!(entry.event, Event::Program { .. }));
    let rows = journal.iter().enumerate().filter_map(|(at, entry)| {
        let kind = kind_of(entry, at >= start.unwrap_or(0))?;
        Some(Row { entry, kind, is_evidence: evidence.contains(&at), is_folded: false })
    });
    let mut rows: Vec<Row<'_>> = rows.collect();
    rows.sort_by_key(|row| row.entry.started());
    let folds_work = rows.iter().filter(|row| row.kind == Kind::Work).count() > MAX_UNFOLDED_WORK;
    let (total, mut folded, mut unfolded) = (rows.len(), 0, 0);
    rows.retain_mut(|row| {
        let is_plain = row.kind == Kind::Routine || row.kind == Kind::Work && folds_work;
        row.is_folded = is_plain && !row.is_evidence;
        let counter = if row.is_folded { &mut folded } else { &mut unfolded };
        *counter += 1;
        *counter <= MAX_ROWS || row.is_evidence || row.kind == Kind::Program
    });
    html! {
        p.muted {
            "Each request is listed when it arrived. b1 is broker 1, and [2,4) means offsets 2 and 3. "
            span.waiting { "Faults" } " and " span.danger { "errors" } " are coloured."
            @if dropped_entries > 0 { " The journal has lost " (dropped_entries) " entries." }
            @if total > rows.len() {
                " Of " (total) " entries, " (total - rows.len()) " later ones are only in the journal file."
            }
        }
        div.timeline {
            @if folded > 0 {
                label { input type="checkbox"; " Show " (count(folded.min(MAX_ROWS), "routine event")) }
            }
            @for it in &rows { (row(it)) }
        }
    }
}

fn row(row: &Row<'_>) -> Markup {
    let Row { entry, kind, is_evidence, is_folded } = *row;
    let latency = entry.at() - entry.started();
    let client = entry.client_id.as_deref().map(printable);
    html! {
        div.row.folded[is_folded].evidence[is_evidence].fault[kind == Kind::Fault].failure[kind == Kind::Failure].program[kind == Kind::Program] {
            span.time { (format!("{:.3} s", entry.started().as_secs_f64())) }
            span.node title=[client] { @if let Some(node) = entry.node { "b" (node) } }
            span.event {
                (entry.event)
                @if latency >= SLOW { span.muted { (format!(" (took {:.1} s)", latency.as_secs_f64())) } }
            }
            @if is_evidence { span.tag { "evidence" } }
        }
    }
}
