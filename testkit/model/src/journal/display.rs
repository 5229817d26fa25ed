//! One line for each journal entry. Text that a client chose is quoted and escaped.

use std::fmt;

use super::{Applied, CoordinatorKind, Delivery, Entry, Event, Partition, ProgramChange, Request};
use crate::text::{count, quote};

/// Further partitions, topics or records of a request are only counted.
const MAX_LISTED: usize = 4;

impl Entry {
    /// A copy that only counts the records of a request, for those who must not see them.
    #[doc(hidden)]
    #[must_use]
    pub fn without_records(&self) -> Self {
        let mut entry = self.clone();
        if let Event::Request(request) = &mut entry.event {
            request.partitions.iter_mut().for_each(|partition| partition.records.clear());
        }
        entry
    }
}

impl fmt::Display for Entry {
    /// The client, the broker and the event, without the time.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if let Some(node) = self.node {
            if let Some(instance) = self.sender.named_instance() {
                write!(f, "{}: ", one_line(instance))?;
            }
            write!(f, "{} -> b{node}: ", self.client_id.as_deref().map_or("client".into(), quote))?;
        }
        write!(f, "{}", self.event)
    }
}

impl fmt::Display for Event {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Connected => f.write_str("connected"),
            Self::Disconnected { reason } => write!(f, "disconnected ({})", one_line(reason)),
            Self::Request(request) => {
                let subject = subject(request).join(" ");
                let space = if subject.is_empty() { "" } else { " " };
                write!(f, "{}{space}{subject}: {}", one_line(&request.api), outcome(request))
            }
            Self::CoordinatorMoved { kind, key, from, to } => {
                write!(f, "the coordinator of {} moved from b{from} to b{to}", keyed(*kind, key))
            }
            Self::Program { name, change } => write!(f, "program {} {change}", quote(name)),
            Self::Step { text } => write!(f, "step: {}", one_line(text)),
        }
    }
}

impl fmt::Display for ProgramChange {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Started => "started",
            Self::Exited { status: Some(status) } => {
                return write!(f, "exited with status {status}");
            }
            Self::Exited { status: None } => "was ended by a signal",
            Self::Killed => "was killed",
            Self::Stopped => "was sent SIGTERM",
            Self::Frozen => "was frozen",
            Self::Thawed => "was thawed",
        })
    }
}

fn one_line(text: &str) -> String {
    let escape =
        |c: char| if c.is_control() { c.escape_debug().to_string() } else { c.to_string() };
    text.chars().map(escape).collect()
}

fn keyed(kind: CoordinatorKind, key: &str) -> String {
    let noun = if kind == CoordinatorKind::Group { "group" } else { "transaction" };
    format!("{noun} {}", quote(key))
}

/// Lists the first of `total` items.
fn listed(items: impl Iterator<Item = String>, total: usize) -> String {
    let mut shown: Vec<String> = items.take(MAX_LISTED).collect();
    if total > shown.len() {
        shown.push(format!("{} more", total - shown.len()));
    }
    shown.join(", ")
}

/// The words that describe what a request is about.
fn subject(request: &Request) -> Vec<String> {
    let mut words = Vec::new();
    words.extend(request.commit.map(|commit| if commit { "commit" } else { "abort" }.to_owned()));
    words.extend(request.group.as_ref().map(|id| keyed(CoordinatorKind::Group, id)));
    words.extend(request.generation.filter(|it| *it >= 0).map(|it| format!("generation {it}")));
    match request.session_epoch {
        Some(0) => words.push("(opens its session)".to_owned()),
        Some(-1) => words.push("(closes its session)".to_owned()),
        _ => {}
    }
    match request.acks {
        Some(-1) => words.push("acks=all".to_owned()),
        Some(acks) => words.push(format!("acks={acks}")),
        None => {
            let id = request.transactional_id.as_ref();
            words.extend(id.map(|id| keyed(CoordinatorKind::Transaction, id)));
            words.extend(request.producer_epoch.map(|epoch| format!("epoch {epoch}")));
        }
    }
    let keys = request.coordinators.iter().map(|it| match it.node {
        Some(node) => format!("{} is on b{node}", keyed(it.kind, &it.key)),
        None => keyed(it.kind, &it.key),
    });
    words.push(listed(keys, request.coordinators.len()));
    words.push(listed(request.topics.iter().map(|it| quote(it)), request.topics.len()));
    // A fetch may name many partitions, of which few have news.
    let has_news = |it: &&Partition| {
        it.end_offset.is_some() || it.error.is_some() || !it.acknowledgements.is_empty()
    };
    let (news, rest): (Vec<_>, Vec<_>) = request.partitions.iter().partition(has_news);
    let partitions = news.into_iter().chain(rest).map(|it| partition(request, it));
    words.push(listed(partitions, request.partitions.len() + request.omitted_partitions));
    if let Some(assignment) = &request.assignment {
        let names = assignment.iter().flat_map(|it| {
            it.partitions.iter().map(|index| format!("{}-{index}", quote(&it.topic)))
        });
        let total = assignment.iter().map(|it| it.partitions.len()).sum();
        words.push(format!("assigned [{}]", listed(names, total)));
    }
    words.retain(|word| !word.is_empty());
    words
}

fn partition(request: &Request, partition: &Partition) -> String {
    let mut text = format!("{}-{}", quote(&partition.topic), partition.partition);
    if partition.record_count > 0 {
        let values = partition.records.iter().map(|it| it.value.as_ref());
        let values = values.map(|value| value.map_or("null".to_owned(), ToString::to_string));
        let values = match partition.records[..] {
            [] => count(partition.record_count, "record"),
            _ => listed(values, partition.record_count),
        };
        text += &format!(" [{values}]");
    }
    text += &share_ranges(partition);
    match (partition.offset, partition.end_offset) {
        _ if request.session_epoch.is_some() => {}
        (Some(from), Some(end)) if request.acks.is_none() => text += &format!(" [{from},{end})"),
        (Some(offset), _) => text += &format!(" at {offset}"),
        (None, _) => {}
    }
    if partition.retry {
        text += " (retry)";
    }
    if partition.error.is_some() && request.partitions.iter().any(|it| it.error.is_none()) {
        text += " (failed)";
    }
    text
}

/// ` accept [0,2) acquired [2,4) delivery 1`, or nothing.
fn share_ranges(partition: &Partition) -> String {
    let range = |first: i64, last: i64| format!("[{first},{})", last.saturating_add(1));
    let Partition { acknowledgements, acquired, .. } = partition;
    let mut text = String::new();
    if !acknowledgements.is_empty() {
        let all = (acknowledgements.iter())
            .map(|it| format!("{} {}", it.kind.name(), range(it.first_offset, it.last_offset)));
        text += &format!(" {}", listed(all, acknowledgements.len()));
        if partition.acknowledge_error.is_some() && partition.error.is_none() {
            text += " (failed)";
        }
    }
    if !acquired.is_empty() {
        let all = acquired.iter().map(|it| {
            format!("{} delivery {}", range(it.first_offset, it.last_offset), it.delivery_count)
        });
        text += &format!(" acquired {}", listed(all, acquired.len()));
    }
    text
}

fn outcome(request: &Request) -> String {
    let mut text = match request.delivery {
        Delivery::Delivered if request.errors.is_empty() => "ok".to_owned(),
        Delivery::Delivered => one_line(&request.errors.join(", ")),
        Delivery::NotExpected => "no response expected".to_owned(),
        Delivery::Closed => "no response, connection closed".to_owned(),
        Delivery::ClientGone => "no response, client gone".to_owned(),
        Delivery::BrokerStopped => "no response, broker stopped".to_owned(),
        _ => "pending".to_owned(),
    };
    // A client cannot see whether a request that failed took effect.
    let has_error = |it: &Partition| it.error.is_some() || it.acknowledge_error.is_some();
    let is_surprising = request.partitions.iter().any(|it| it.applied && has_error(it))
        || (request.partitions.is_empty() && !request.faults.is_empty());
    match request.applied {
        _ if request.succeeded() || request.read_committed.is_some() || request.is_empty_poll() => {
        }
        Applied::Yes if request.delivery != Delivery::Delivered || is_surprising => {
            text += ", applied"
        }
        Applied::No if request.delivery != Delivery::Delivered => text += ", not applied",
        _ => {}
    }
    for fault in &request.faults {
        text += &format!("; fault {} ({})", fault.id, one_line(&fault.action));
    }
    if request.repeats > 0 {
        text += &format!(" ({} times)", request.repeats + 1);
    }
    text
}
