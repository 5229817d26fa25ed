//! Lists the messages and key events around one moment, as the rows of a sequence diagram.
//!
//! Idle fetches are left out, except one that is still open or whose response is listed. Retries
//! between two key events share a row.

use std::collections::BTreeMap;

use replication::trace::Event;
use serde::Serialize;

use super::arrows::endpoint_id;
use super::clients::label_of;
use super::scene::{Moment, Scene};
use super::types::{Arrow, ArrowState, EndpointId};
use crate::actions;
use crate::recording::messages::{Api, Endpoint, Fetched, Message, Part};
use crate::recording::{PartitionIndex, Recorded, Recording, What};
use crate::text::{capitalized, offsets, set};
use crate::timeline::{self, EventView};

/// The most rows up to the cursor, and after it.
const ROWS_BEFORE: usize = 80;
const ROWS_AFTER: usize = 20;
/// How many messages, and how many events, are searched in each direction.
const MAX_SEARCH: usize = 50_000;
/// A produce that was parked for longer than this keeps a note of it.
const LONG_WAIT_US: u64 = 100_000;
const CONTROLLER: &str = "controller";

/// A diagram, as `lab/web/api.d.ts` declares it.
#[derive(Debug, Default, Serialize)]
pub(crate) struct Sequence {
    at_us: u64,
    lifelines: Vec<Lifeline>,
    rows: Vec<Row>,
    earlier: bool,
    derived: bool,
}

#[derive(Debug, Serialize)]
struct Lifeline {
    id: EndpointId,
    label: String,
    element: String,
    replica: bool,
    leader: bool,
}

#[derive(Debug, Serialize)]
struct Row {
    at_us: u64,
    lifelines: Vec<EndpointId>,
    elements: Vec<&'static str>,
    down: Vec<i32>,
    #[serde(flatten)]
    content: Content,
}

#[derive(Debug, Serialize)]
#[serde(untagged)]
enum Content {
    Message { message: Arrow, count: usize, waited_ms: Option<u64> },
    Event { event: EventView, label: Option<String> },
}

/// What a row will show. Only those that fit in the diagram are described.
enum Entry<'a> {
    Message { message: &'a Message, count: usize },
    Event { position: usize, note: Note },
}

/// A key event. One without a node spans the diagram, and one without a label uses its sentence.
#[derive(Default)]
struct Note {
    node: Option<i32>,
    label: Option<String>,
    /// The lesson element that it is about.
    element: Option<&'static str>,
}

/// The last message of one API from one endpoint to another, and its entry if it has one.
type Latest<'a> = BTreeMap<(&'a Endpoint, &'a Endpoint, Api), (&'a Message, Option<usize>)>;

/// Draws the diagram of a partition around `at_us`. It is empty if the partition does not exist.
pub(crate) fn draw(recording: &Recording, index: Option<PartitionIndex>, at_us: u64) -> Sequence {
    let derived = !recording.sees_messages;
    let Some(scene) = index.and_then(|index| Scene::of(Moment::at(recording, at_us), index)) else {
        return Sequence { at_us, derived, ..Sequence::default() };
    };
    let (from_us, until_us) = scene.searched_us();
    let mut entries = scene.key_events(from_us, until_us);
    let breaks: Vec<u64> = entries.iter().map(|entry| entry.order(recording).0).collect();
    entries.extend(scene.key_messages(from_us, until_us, &breaks));
    entries.sort_by_key(|entry| entry.order(recording));

    let reached = entries.partition_point(|entry| entry.order(recording).0 <= at_us);
    let skipped = reached.saturating_sub(ROWS_BEFORE);
    let entries: Vec<_> = entries.into_iter().take(reached + ROWS_AFTER).skip(skipped).collect();
    Sequence {
        at_us,
        lifelines: scene.lifelines(&entries),
        rows: entries.into_iter().map(|entry| scene.sequence_row(entry)).collect(),
        earlier: skipped > 0 || from_us > recording.start_us(),
        derived,
    }
}

impl Entry<'_> {
    /// A node that handles an input emits its events before it sends messages.
    fn order(&self, recording: &Recording) -> (u64, bool, u64) {
        match self {
            Self::Event { position, .. } => {
                (recording.events[*position].at_us, false, *position as u64)
            }
            Self::Message { message, .. } => (message.sent_us, true, message.id),
        }
    }

    fn endpoints(&self) -> Vec<Endpoint> {
        match self {
            Self::Event { note, .. } => note.node.map(Endpoint::Node).into_iter().collect(),
            Self::Message { message, .. } => vec![message.from.clone(), message.to.clone()],
        }
    }
}

impl<'a> Scene<'a> {
    /// The same partition at another moment.
    fn at(&self, at_us: u64) -> Option<Self> {
        Scene::of(Moment::at(self.moment.recording, at_us), self.index)
    }

    /// The first and last time from which rows are taken.
    fn searched_us(&self) -> (u64, u64) {
        let Moment { recording, at_us, .. } = self.moment;
        let messages = &recording.messages;
        let sent = messages.partition_point(|message| message.sent_us <= at_us);
        let limit = |rows: usize| {
            let (mut searched, mut found) = (0, 0);
            move |message: &&Message| {
                searched += 1;
                found += usize::from(message.parts.iter().any(|it| it.2 && it.0 == self.index));
                searched > MAX_SEARCH || found > 2 * rows
            }
        };
        let first = messages.range(..sent).rev().find(limit(ROWS_BEFORE));
        let last = messages.range(sent..).find(limit(ROWS_AFTER));
        (
            first.map_or(0, |message| message.sent_us).max(recording.start_us()),
            last.map_or(recording.end_us, |message| message.sent_us),
        )
    }

    fn key_events(&self, from_us: u64, until_us: u64) -> Vec<Entry<'a>> {
        let events = &self.moment.recording.events;
        let reached = events.partition_point(|event| event.at_us <= self.moment.at_us);
        let first = events.partition_point(|event| event.at_us < from_us);
        let end = events.partition_point(|event| event.at_us <= until_us);
        let positions =
            first.max(reached.saturating_sub(MAX_SEARCH))..end.min(reached + MAX_SEARCH);
        let entry = |position: usize| {
            let note = self.note(&events[position])?;
            Some(Entry::Event { position, note })
        };
        positions.filter_map(entry).collect()
    }

    /// Returns `None` for an event that is not worth a row, or that another row shows.
    fn note(&self, recorded: &Recorded) -> Option<Note> {
        if !recorded.is_major || recorded.partition.is_some_and(|index| index != self.index) {
            return None;
        }
        let (node, event) = match &recorded.what {
            What::Trace { node, event, .. } => (node, event),
            What::Action { text, failed: false } => {
                return (!actions::shows_itself(text)).then(Note::default);
            }
            // A failure or a violation is a verdict, like the sentence above the board.
            _ => return Some(Note { element: Some("banner"), ..Note::default() }),
        };
        let on = |node: i32, label: String, element| {
            Some(Note { node: Some(node), label: Some(label), element })
        };
        let own = |label: String, element| on(*node, label, element);
        let then = || self.at(recorded.at_us);
        match event {
            Event::NodeCrashed { crashed, loses_unsynced, .. } => {
                let label = if *loses_unsynced { "Loses power" } else { "Crashes" };
                on(crashed.get(), self.naming(crashed.get(), label), None)
            }
            Event::NodeStopped { stopped, .. } => {
                on(stopped.get(), self.naming(stopped.get(), "Shuts down"), None)
            }
            Event::NodeStarted { started, .. } => {
                on(started.get(), self.naming(started.get(), "Starts"), None)
            }
            Event::ControllerElected { controller, .. } => {
                own(format!("Node {controller} becomes active"), Some(CONTROLLER))
            }
            Event::BrokerFenced { broker, .. } => own(format!("Fences broker {broker}"), None),
            Event::BrokerUnfenced { broker, .. } => own(format!("Unfences broker {broker}"), None),
            Event::LeaderElected { to, clean, .. } => {
                let label = match (to.get(), clean) {
                    (..0, _) => "Finds no leader".to_owned(),
                    (_, true) => format!("Elects broker {to}"),
                    (_, false) => format!("Elects broker {to}, uncleanly"),
                };
                own(label, Some("roles"))
            }
            Event::BecameLeader { .. } => own("Becomes leader".to_owned(), Some("roles")),
            Event::IsrChanged { to, .. } if then()?.decided.leader == Some(*node) => {
                let isr: Vec<i32> = to.0.iter().map(|id| id.get()).collect();
                own(format!("ISR is {}", set(&isr)), Some("isr"))
            }
            Event::HighWatermarkMoved { to, .. } if then()?.replica(*node).is_leader() => {
                own(format!("High watermark {to}"), Some("high-watermark"))
            }
            Event::Truncated { from, to, .. } if to < from => {
                own(format!("Truncates {}", offsets(to.get(), from.get())), None)
            }
            _ if matches!(recorded.what, What::Trace { starts_from_tier: true, .. }) => {
                own("Starts from the tier".to_owned(), None)
            }
            Event::TruncatedFully { .. } => own("Discards its log".to_owned(), None),
            Event::ReplicaOffline { .. } => own("Replica is offline".to_owned(), None),
            Event::LinkChanged { .. } => Some(Note::default()),
            _ => None,
        }
    }

    /// Controllers share a lifeline, so a label says which of them it means.
    fn naming(&self, node: i32, label: &str) -> String {
        match self.is_only_controller(node) {
            true => format!("Node {node} {}", label.to_lowercase()),
            false => label.to_owned(),
        }
    }

    /// `breaks` are the times of the key events.
    fn key_messages(&self, from_us: u64, until_us: u64, breaks: &[u64]) -> Vec<Entry<'a>> {
        let Moment { recording, at_us, .. } = self.moment;
        let first = recording.messages.partition_point(|message| message.sent_us < from_us);
        let messages = recording.messages.range(first..).take_while(|it| it.sent_us <= until_us);
        let period = |it: &Message| breaks.partition_point(|time| *time <= it.sent_us);
        let (mut entries, mut latest) = (Vec::new(), Latest::new());
        for message in messages.filter(|message| message.from != message.to) {
            let (from, to, api) = (&message.from, &message.to, message.api);
            let is_key = self.is_key(message);
            if let Some(&(previous, Some(entry))) = latest.get(&(from, to, api))
                && is_key
                && self.repeats(message, previous)
                && period(previous) == period(message)
            {
                if let Entry::Message { count, .. } = &mut entries[entry] {
                    *count += usize::from(message.sent_us <= at_us);
                }
                latest.insert((from, to, api), (message, Some(entry)));
                continue;
            }
            let is_listed = (is_key || self.is_open(message))
                && self.at(message.sent_us).is_some_and(|then| then.concerns(message));
            // Followers pull, so records must not seem to arrive unrequested.
            if is_listed && message.is_response {
                let is_request = |it: &&Message| {
                    (&it.from, &it.to, it.api, it.ended_us)
                        == (to, from, api, Some(message.sent_us))
                };
                let request = match latest.get(&(to, from, api)) {
                    Some(&(request, entry)) => {
                        Some(request).filter(|it| entry.is_none() && is_request(it))
                    }
                    // It was sent before the searched time, perhaps before the timeline starts.
                    None => {
                        recording.messages.range(..first).rev().take(MAX_SEARCH).find(is_request)
                    }
                };
                entries.extend(request.map(|message| Entry::Message { message, count: 1 }));
            }
            latest.insert((from, to, api), (message, is_listed.then_some(entries.len())));
            entries.extend(is_listed.then_some(Entry::Message { message, count: 1 }));
        }
        entries
    }

    /// Whether it has news, an error, or trouble on its way.
    fn is_key(&self, message: &Message) -> bool {
        let has_error = matches!(
            message.part(self.index),
            Some(Part::FetchResponse(Fetched { error, .. })) if *error != 0
        );
        message.is_major(Some(self.index))
            || has_error
            || message.failure.is_some()
            || message.is_held
            || message.arrives_us.is_none()
    }

    /// Whether it is a request that its broker has yet to respond to, at the cursor.
    fn is_open(&self, message: &Message) -> bool {
        let at_us = self.moment.at_us;
        !message.is_response
            && message.sent_us <= at_us
            && message.ended_us.is_none_or(|ended_us| ended_us > at_us)
            && matches!(self.state_of(message), ArrowState::Flying | ArrowState::Parked)
    }

    /// Whether it is a retry with the same content and the same fate. Each write keeps its row.
    fn repeats(&self, message: &Message, previous: &Message) -> bool {
        let fate = |it: &Message| (it.failure, it.is_held, it.arrives_us.is_some());
        let part = message.part(self.index);
        let has_records =
            matches!(part, Some(Part::FetchResponse(Fetched { records: Some(_), .. })));
        matches!(message.api, Api::Fetch | Api::BrokerHeartbeat | Api::AlterPartition)
            && !has_records
            && fate(message) == fate(previous)
            && part == previous.part(self.index)
    }

    fn is_only_controller(&self, node: i32) -> bool {
        self.moment.cluster.node(node).is_some_and(|node| node.is_controller && !node.is_broker)
    }

    fn lifeline_id(&self, endpoint: &Endpoint) -> EndpointId {
        match endpoint.node() {
            Some(node) if self.is_only_controller(node) => EndpointId::Client(CONTROLLER.into()),
            _ => endpoint_id(endpoint),
        }
    }

    /// Producers, the replicas in assignment order, other brokers, the controller and consumers.
    fn lifelines(&self, entries: &[Entry<'_>]) -> Vec<Lifeline> {
        let replicas = &self.decided.replicas;
        let mut endpoints: Vec<Endpoint> = entries.iter().flat_map(Entry::endpoints).collect();
        endpoints.extend(replicas.iter().copied().map(Endpoint::Node));
        endpoints.sort();
        endpoints.sort_by_key(|endpoint| match endpoint {
            Endpoint::Client(client) => (if client.is_consumer { 4 } else { 0 }, 0),
            Endpoint::Node(node) => match replicas.iter().position(|it| it == node) {
                Some(position) => (1, position),
                None => (2 + u8::from(self.is_only_controller(*node)), 0),
            },
        });
        endpoints.dedup_by_key(|endpoint| self.lifeline_id(endpoint));
        let lifeline = |endpoint: &Endpoint| {
            let (label, element) = match endpoint {
                Endpoint::Client(client) => {
                    let kind = if client.is_consumer { "consumer" } else { "producer" };
                    (label_of(client), kind.to_owned())
                }
                Endpoint::Node(node) if self.is_only_controller(*node) => {
                    (capitalized(CONTROLLER), CONTROLLER.to_owned())
                }
                Endpoint::Node(node) => {
                    (capitalized(&self.moment.cluster.name_of(*node)), node.to_string())
                }
            };
            let node = endpoint.node();
            Lifeline {
                id: self.lifeline_id(endpoint),
                label,
                element,
                replica: node.is_some_and(|node| replicas.contains(&node)),
                leader: node.is_some() && node == self.decided.leader,
            }
        };
        endpoints.iter().map(lifeline).collect()
    }

    fn sequence_row(&self, entry: Entry<'_>) -> Row {
        let recording = self.moment.recording;
        let (at_us, ..) = entry.order(recording);
        let moment = Moment::at(recording, at_us);
        let lifelines = entry.endpoints().iter().map(|it| self.lifeline_id(it)).collect();
        let (elements, content) = match entry {
            Entry::Event { position, note } => (
                note.element.into_iter().collect(),
                Content::Event { event: timeline::view(recording, position), label: note.label },
            ),
            Entry::Message { message, count } => {
                let element = (message.api == Api::AlterPartition).then_some("isr");
                (["messages"].into_iter().chain(element).collect(), self.content(message, count))
            }
        };
        let nodes = moment.cluster.nodes.iter().map(|node| node.id);
        let down = nodes.filter(|node| !moment.is_running(*node)).collect();
        Row { at_us, lifelines, elements, down, content }
    }

    /// A message has the records that it had when it was sent, and its state at the cursor. One
    /// that has yet to be sent has its last known state.
    fn content(&self, message: &Message, count: usize) -> Content {
        let Moment { recording, at_us, .. } = self.moment;
        let last = (message.sent_us > at_us).then(|| self.at(recording.end_us)).flatten();
        let state = last.as_ref().unwrap_or(self).state_of(message);
        let mut arrow = self.at(message.sent_us).as_ref().unwrap_or(self).arrow(message, state);
        // The board has no room for this.
        if let Some(Part::FetchResponse(fetched)) = message.part(self.index)
            && let (Some(_), Some(high_watermark)) = (fetched.records, fetched.high_watermark)
        {
            arrow.label = format!("{}, HW {high_watermark}", arrow.label);
        }
        let waited_us = (message.ended_us.zip(message.arrives_us))
            .filter(|(ended_us, _)| message.api == Api::Produce && *ended_us <= at_us)
            .map(|(ended_us, arrives_us)| ended_us.saturating_sub(arrives_us));
        let waited_ms = waited_us.filter(|us| *us > LONG_WAIT_US).map(|us| us / 1000);
        Content::Message { message: arrow, count, waited_ms }
    }
}
