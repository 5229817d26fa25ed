//! The client's timeline: evidence, faults and restarts stand out, and routine requests are folded.

use std::collections::BTreeSet;
use std::time::Duration;

use maud::{Markup, html};
use scenarios::file::printable;
use scenarios::output::{count, listed};
use testkit::model::journal::{Delivery, Entry, Event};

/// In a timeline with more work than this, the work is folded too.
const MAX_UNFOLDED_WORK: usize = 60;
/// Further rows of a fold are only counted.
const MAX_FOLDED_ROWS: usize = 40;
/// After this many rows and folds, only the evidence is shown.
const MAX_GROUPS: usize = 300;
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

struct Row<'a> {
    entry: &'a Entry,
    kind: Kind,
    is_evidence: bool,
}

fn kind_of(entry: &Entry) -> Kind {
    match &entry.event {
        Event::Program { .. } => Kind::Program,
        Event::Step { .. } => Kind::Fault,
        Event::CoordinatorMoved { .. } => Kind::Work,
        Event::Request(request) if entry.is_from_program() => {
            let is_work = WORK.contains(&request.api.as_str()) || request.assignment.is_some();
            // Every client gets these errors while it negotiates versions and joins a group.
            let is_expected =
                |error: &String| request.api == "ApiVersions" || error == "MEMBER_ID_REQUIRED";
            let has_records = request.partitions.iter().any(|it| it.end_offset.is_some());
            if !request.faults.is_empty() {
                Kind::Fault
            } else if !request.errors.iter().all(is_expected)
                || request.delivery == Delivery::Closed
            {
                Kind::Failure
            } else if is_work && (request.api != "Fetch" || has_records) {
                Kind::Work
            } else {
                Kind::Routine
            }
        }
        _ => Kind::Routine,
    }
}

pub(super) fn render(journal: &[Entry], evidence: &[usize], dropped_entries: u64) -> Markup {
    let mut rows: Vec<Row<'_>> = (journal.iter().enumerate())
        .map(|(at, entry)| Row { entry, kind: kind_of(entry), is_evidence: evidence.contains(&at) })
        .collect();
    rows.sort_by_key(|row| row.entry.started());
    let folds_work = rows.iter().filter(|row| row.kind == Kind::Work).count() > MAX_UNFOLDED_WORK;
    let is_folded = |row: &Row<'_>| {
        !row.is_evidence && (row.kind == Kind::Routine || row.kind == Kind::Work && folds_work)
    };
    let groups: Vec<&[Row<'_>]> =
        rows.chunk_by(|one, next| is_folded(one) && is_folded(next)).collect();
    let (shown, rest) = groups.split_at(groups.len().min(MAX_GROUPS));
    let rest: Vec<&Row<'_>> = rest.iter().copied().flatten().collect();
    html! {
        p.muted {
            "What the program's clients experienced, by the time at which each request arrived. "
            "b1 is broker 1, and [2,4) means offsets 2 and 3."
            @if dropped_entries > 0 { " The journal lacks " (dropped_entries) " entries." }
        }
        div.timeline {
            @for group in shown {
                @if is_folded(&group[0]) { (fold(group)) } @else { (row(&group[0])) }
            }
            @if !rest.is_empty() {
                p.muted { "Of the remaining " (rest.len()) " entries, only the evidence follows." }
                @for it in rest.iter().filter(|it| it.is_evidence) { (row(it)) }
            }
        }
    }
}

fn fold(rows: &[Row<'_>]) -> Markup {
    let requests = || rows.iter().filter_map(|row| row.entry.request());
    let apis: BTreeSet<&String> = requests().map(|request| &request.api).collect();
    let total: u64 = requests().map(|request| request.repeats + 1).sum();
    html! {
        details {
            summary {
                @if total == 0 {
                    (count(rows.len(), "connection event"))
                } @else {
                    (count(total as usize, "request")) ": " (listed(apis))
                }
            }
            @for it in rows.iter().take(MAX_FOLDED_ROWS) { (row(it)) }
            @if rows.len() > MAX_FOLDED_ROWS { p.muted { "And " (rows.len() - MAX_FOLDED_ROWS) " more." } }
        }
    }
}

fn row(row: &Row<'_>) -> Markup {
    let Row { entry, kind, is_evidence } = *row;
    let latency = entry.at() - entry.started();
    let client = entry.client_id.as_deref().map(printable);
    html! {
        div.row.evidence[is_evidence].fault[kind == Kind::Fault].failure[kind == Kind::Failure].program[kind == Kind::Program] {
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
