//! The data of the lab's views, which the page's scripts draw: clients, partitions and groups.

use std::time::{SystemTime, UNIX_EPOCH};

use maud::{Markup, html};
use serde_json::{Value, json};
use testkit::model::internal::set_origin;
use testkit::model::journal::timeline::Timelines;
use testkit::model::journal::{Entry, Event};

/// `evidence` lists positions in `journal`, whose times count from `origin`.
pub(super) fn clients(
    journal: &[Entry],
    evidence: &[usize],
    dropped_entries: u64,
    origin: Option<SystemTime>,
) -> Markup {
    let mut timelines = Timelines::default();
    for (position, entry) in journal.iter().enumerate() {
        let is_runner = matches!(entry.event, Event::Program { .. } | Event::Step { .. });
        if evidence.contains(&position) {
            timelines.add_evidence(entry);
        } else if is_runner || entry.is_from_program() {
            timelines.add(entry);
        }
    }
    let end_us = journal.iter().map(|entry| entry.at_us).max().unwrap_or(0);
    let mut view = timelines.view(0, end_us, Vec::new());
    if dropped_entries > 0 {
        view.omissions.push(format!("The journal has lost {dropped_entries} of its entries."));
    }
    let since_epoch = origin.and_then(|it| it.duration_since(UNIX_EPOCH).ok());
    set_origin(&mut view, since_epoch.map(|it| it.as_micros() as u64));
    placeholder("clients", &json!(view))
}

pub(super) fn overview(journal: &[Entry]) -> Markup {
    placeholder("overview", &lab::journal_overview(journal))
}

fn placeholder(view: &str, data: &Value) -> Markup {
    html! {
        div data-view=(view) data-json=(data) {
            p.muted { "This view needs JavaScript. The finding's journal file has the same data." }
        }
    }
}
