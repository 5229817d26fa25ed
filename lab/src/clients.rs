//! The clients' timelines, with the cluster's faults and elections and what the source lacks.

use replication::trace::Event;
use testkit::model::internal::set_origin;
use testkit::model::journal::timeline::{Mark, MarkKind, State, Tone, View};

use crate::actions::is_client_request;
use crate::frame::fault_labels;
use crate::recording::{Recorded, Recording, What};
use crate::text::{capitalized, count};

/// The newest marks that are considered. A view folds them, and keeps fewer.
const MAX_MARKS: usize = 2000;
const MAX_FAULT_CHANGES: usize = 100;
/// A fault that begins this soon after a button's action comes from that action.
const ACTION_DELAY_US: u64 = 1_000_000;

/// The timelines up to `at_us`: all of them, or the last `span_us`.
pub(crate) fn view(recording: &Recording, at_us: u64, span_us: Option<u64>) -> View {
    let (clients, at_us) = (&recording.clients, recording.clamp(at_us));
    let from_us = recording.clamp(span_us.map_or(0, |span_us| at_us.saturating_sub(span_us)));
    let reached = recording.events.partition_point(|event| event.at_us <= at_us);
    let events = recording.events.range(..reached).rev().take_while(|it| it.at_us >= from_us);
    let mut marks: Vec<Mark> =
        events.filter_map(|it| mark(recording, it)).take(MAX_MARKS).collect();
    marks.reverse();
    if !recording.sees_messages {
        marks.extend(fault_marks(recording, at_us, &marks));
    }
    let mut view = clients.timelines.view(from_us, at_us, marks);
    set_origin(&mut view, recording.origin_unix_us);
    for client in view.clients.iter_mut().filter(|_| clients.is_paused(at_us)) {
        let status = &mut client.status;
        (status.state, status.tone) = (State::Idle, Tone::Info);
        status.text = "Unknown while the client journal is off".to_owned();
    }
    let seconds = |us: u64| us / 1_000_000;
    let pause = clients.pause.filter(|(from_us, _)| *from_us <= at_us).map(|(from_us, until_us)| {
        let until = until_us.map_or("now".to_owned(), |us| format!("{} s", seconds(us)));
        format!(
            "Requests between {} s and {until} are missing: the lab turns the client journal off \
             under heavy load.",
            seconds(from_us)
        )
    });
    let missed = (clients.missed() > 0).then(|| {
        format!(
            "The client journal overflowed, and lost {}.",
            count(clients.missed() as i64, "event")
        )
    });
    let source = match (clients.has_journal, clients.has_responses) {
        (true, _) => None,
        (false, true) => Some(
            "This source has no client journal, only the responses to Produce and Fetch. Retries, \
             duplicates, rebalances and commits are unknown.",
        ),
        (false, false) => Some("This source has no client journal, and no responses to clients."),
    };
    view.omissions.extend([source.map(String::from), pause, missed].into_iter().flatten());
    view
}

/// The faults that were not injected with the lab's buttons, and so have no action among `marks`.
fn fault_marks(recording: &Recording, until_us: u64, marks: &[Mark]) -> Vec<Mark> {
    let has_action = |at_us: u64| {
        let recent = at_us.saturating_sub(ACTION_DELAY_US)..=at_us;
        recording.has_snapshots
            && marks.iter().any(|it| it.kind == MarkKind::Action && recent.contains(&it.at_us))
    };
    let times: Vec<u64> = recording.faults.change_times_us().filter(|it| *it <= until_us).collect();
    let newest = &times[times.len().saturating_sub(MAX_FAULT_CHANGES)..];
    let changes = newest.iter().filter(|at_us| !has_action(**at_us)).filter_map(|&at_us| {
        let before = fault_labels(recording, at_us.saturating_sub(1));
        let after = fault_labels(recording, at_us);
        let added = after.iter().filter(|label| !before.contains(label)).map(|it| ("begins", it));
        let removed = before.iter().filter(|label| !after.contains(label)).map(|it| ("ends", it));
        let changes: Vec<(&str, &String)> = added.chain(removed).collect();
        let ((verb, label), rest) = changes.split_first()?;
        let more =
            if rest.is_empty() { String::new() } else { format!(", and {} more", rest.len()) };
        Some(Mark::new(at_us, MarkKind::Action, format!("Fault {verb}: {label}{more}")))
    });
    changes.collect()
}

fn mark(recording: &Recording, recorded: &Recorded) -> Option<Mark> {
    let mark = |kind, text: String| Some(Mark::new(recorded.at_us, kind, capitalized(&text)));
    let node = |id: i32| recording.name_of(id, recorded.at_us);
    match &recorded.what {
        What::Action { text, failed: false } if !is_client_request(text) => {
            mark(MarkKind::Action, text.clone())
        }
        What::Trace { event: Event::LeaderElected { partition, to, leader_epoch, .. }, .. }
            if leader_epoch.get() > 0 && !partition.topic.starts_with("__") =>
        {
            let text = match to.get() {
                ..0 => format!("Partition {partition} has no leader"),
                to => format!("Broker {to} becomes the leader of {partition}"),
            };
            mark(MarkKind::Leader, text)
        }
        // A source with snapshots reports the action behind these.
        What::Trace {
            event: Event::NodeCrashed { crashed: id, .. } | Event::NodeStopped { stopped: id, .. },
            ..
        } if !recording.has_snapshots => {
            mark(MarkKind::Action, format!("{} stops", node(id.get())))
        }
        _ => None,
    }
}
