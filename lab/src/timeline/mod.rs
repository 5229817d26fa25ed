//! Lists a recording's events for one partition, and finds the moments that are worth a stop.

mod cause;
mod describe;

use serde::Serialize;

use crate::frame::Tone;
use crate::recording::{PartitionIndex, Recorded, Recording, What};
use crate::request::Level;

const RECENT_EVENTS: usize = 6;
/// How far back a frame looks for its recent events.
const RECENT_SEARCH: usize = 5000;
const MAX_MARKS: usize = 200;

pub(crate) use cause::caused_by;

/// An event, as `lab/web/api.d.ts` declares it.
#[derive(Debug, Serialize)]
pub(crate) struct EventView {
    id: u64,
    at_us: u64,
    node: Option<i32>,
    kind: &'static str,
    partition: Option<String>,
    text: String,
    cause: String,
    pub(crate) rule: Option<String>,
    tone: Tone,
    major: bool,
}

#[derive(Debug, Serialize)]
pub(crate) struct Mark {
    id: u64,
    at_us: u64,
    text: String,
    tone: Tone,
}

#[derive(Debug, Serialize)]
pub(crate) struct EventPage {
    total: usize,
    from: usize,
    reached: usize,
    events: Vec<EventView>,
}

/// The events of one partition and of the cluster, at one level of detail.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Filter {
    pub(crate) partition: Option<PartitionIndex>,
    pub(crate) level: Level,
}

impl Filter {
    pub(crate) fn major(partition: Option<PartitionIndex>) -> Self {
        Self { partition, level: Level::Major }
    }

    fn accepts(self, event: &Recorded) -> bool {
        let is_listed = match self.level {
            Level::Notable => is_notable(event),
            Level::Major => event.is_major,
            Level::All => true,
        };
        is_listed && (event.partition.is_none() || event.partition == self.partition)
    }
}

/// The number of events at or before `at_us`.
fn reached(recording: &Recording, at_us: u64) -> usize {
    recording.events.partition_point(|event| event.at_us <= at_us)
}

/// Describes the event at a position in [`Recording::events`].
pub(crate) fn view(recording: &Recording, position: usize) -> EventView {
    let recorded = &recording.events[position];
    let (node, kind) = match &recorded.what {
        What::Trace { node, event, .. } => (Some(*node), event.name()),
        What::Action { .. } => (None, "Action"),
        What::Gap { node, .. } => (Some(*node), "Gap"),
        What::Violation { .. } => (None, "Violation"),
    };
    let name_of = |node| recording.name_of(node, recorded.at_us);
    let (text, tone) = describe::describe(&recorded.what, &name_of);
    let (cause, rule) = cause::explain(&recorded.what);
    EventView {
        id: recording.first_event + position as u64,
        at_us: recorded.at_us,
        node,
        kind,
        partition: recorded.partition.map(|index| recording.partitions[index].name.to_string()),
        text,
        cause,
        rule,
        tone,
        major: recorded.is_major,
    }
}

pub(crate) fn recent(
    recording: &Recording,
    partition: Option<PartitionIndex>,
    at_us: u64,
) -> Vec<EventView> {
    let earlier = (0..reached(recording, at_us)).rev().take(RECENT_SEARCH);
    let major = earlier.filter(|at| Filter::major(partition).accepts(&recording.events[*at]));
    let mut events: Vec<_> = major.take(RECENT_EVENTS).map(|at| view(recording, at)).collect();
    events.reverse();
    events
}

fn positions(recording: &Recording, filter: Filter) -> impl Iterator<Item = usize> {
    let events = recording.events.iter().enumerate();
    events.filter(move |(_, event)| filter.accepts(event)).map(|(position, _)| position)
}

/// Without `from`, the page ends with the last event at or before `at_us`.
pub(crate) fn page(
    recording: &Recording,
    filter: Filter,
    at_us: u64,
    from: Option<usize>,
    count: usize,
) -> EventPage {
    let (all, end): (Vec<usize>, _) =
        (positions(recording, filter).collect(), reached(recording, at_us));
    let reached = all.partition_point(|position| *position < end);
    let from = from.unwrap_or(reached.saturating_sub(count)).min(all.len());
    let events = all[from..].iter().take(count).map(|position| view(recording, *position));
    EventPage { total: all.len(), from, reached, events: events.collect() }
}

/// The actions and the changes of leadership, membership and health, sampled evenly.
pub(crate) fn marks(recording: &Recording, partition: Option<PartitionIndex>) -> Vec<Mark> {
    let notable = positions(recording, Filter { partition, level: Level::Notable });
    sample_marks(recording, &Vec::from_iter(notable))
}

/// Turns up to [`MAX_MARKS`] of the events at these positions into marks.
pub(crate) fn sample_marks(recording: &Recording, positions: &[usize]) -> Vec<Mark> {
    let sampled = positions.iter().step_by(positions.len().div_ceil(MAX_MARKS).max(1));
    let mark = |position: &usize| {
        let EventView { id, at_us, text, tone, .. } = view(recording, *position);
        Mark { id, at_us, text, tone }
    };
    sampled.map(mark).collect()
}

pub(crate) fn is_notable(recorded: &Recorded) -> bool {
    recorded.is_major && !matches!(&recorded.what, What::Trace { event, .. } if event.is_traffic())
}

/// The time of the first major event after `at_us`.
pub(crate) fn next_moment(recording: &Recording, filter: Filter, at_us: u64) -> Option<u64> {
    let mut later = recording.events.range(reached(recording, at_us)..);
    later.find(|event| filter.accepts(event)).map(|event| event.at_us)
}

/// The time of the last major event before `at_us`.
pub(crate) fn previous_moment(recording: &Recording, filter: Filter, at_us: u64) -> Option<u64> {
    let earlier = recording.events.range(..recording.events.partition_point(|it| it.at_us < at_us));
    earlier.rev().find(|event| filter.accepts(event)).map(|event| event.at_us)
}
