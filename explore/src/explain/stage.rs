//! Follows a wrong record through a pipeline, to the stage and the service that are to blame.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use protocol::ApiKey;
use scenarios::output::{Difference, Record, Violation, ViolationKind};
use testkit::model::internal::{Call, ClientHistory, Part, program_calls};
use testkit::model::journal::Entry;

use super::history::History;
use super::sources::Sources;

/// The part of a program that an explanation is about. The default is all of it.
#[derive(Clone, PartialEq, Default)]
pub(super) struct Stage {
    pub(super) service: Option<String>,
    /// The topics that it reads, if other stages read others.
    pub(super) inputs: Option<BTreeSet<String>>,
    /// The topic that it writes, if the wrong records were only noticed in a later one.
    pub(super) output: Option<String>,
}

/// The requests that write and read one topic.
#[derive(Default)]
struct Traffic<'a> {
    writes: Vec<Part<'a>>,
    reads: Vec<Part<'a>>,
}

/// How records flow through the program's topics.
pub(super) struct Flow<'a> {
    topics: BTreeMap<&'a String, Traffic<'a>>,
    clients: &'a ClientHistory,
}

fn services<'a>(parts: &[Part<'a>]) -> BTreeSet<&'a String> {
    parts.iter().flat_map(|it| &it.call.entry.sender.service).collect()
}

impl<'a> Flow<'a> {
    pub(super) fn of(journal: &'a [Entry], clients: &'a ClientHistory) -> Self {
        let mut topics: BTreeMap<&String, Traffic<'_>> = BTreeMap::new();
        for part in program_calls(journal).flat_map(Call::parts) {
            let traffic = topics.entry(&part.partition.topic).or_default();
            traffic.writes.extend((part.call.api == ApiKey::Produce).then_some(part));
            traffic.reads.extend(part.call.is_fetch().then_some(part));
        }
        Self { topics, clients }
    }

    fn first_write(&self, topic: &String) -> Duration {
        let writes = self.topics.get(topic).into_iter().flat_map(|it| &it.writes);
        writes.map(|it| it.call.started()).min().unwrap_or(Duration::MAX)
    }

    /// Whether one stage writes the topic for another. Reading back its own state makes no stage.
    fn is_intermediate(&self, topic: &String) -> bool {
        let Traffic { writes, reads } = &self.topics[topic];
        let has_group = self.clients.groups().values().any(|it| it.topics.contains(topic));
        !writes.is_empty() && (has_group || !services(reads).is_subset(&services(writes)))
    }

    /// The topics between earlier stages through which the records of `topic` may have come, the
    /// nearest first. A stage reads before it writes.
    pub(super) fn upstream(&self, topic: &String) -> Vec<&'a String> {
        let first_read = |it: &Traffic<'_>| {
            let deliveries = it.reads.iter().filter(|it| !it.offsets().is_empty());
            deliveries.map(|it| it.call.ended()).min().unwrap_or(Duration::MAX)
        };
        let (written, writers) =
            (self.first_write(topic), self.topics.get(topic).map(|it| services(&it.writes)));
        let earlier = self.topics.iter().filter(|(name, it)| {
            **name != topic && self.is_intermediate(name) && first_read(it) <= written
        });
        let mut earlier = Vec::from_iter(earlier);
        earlier.sort_by_key(|(_, it)| std::cmp::Reverse(first_read(it)));
        let is_unrelated = |it: &Traffic<'_>| {
            writers.as_ref().is_some_and(|writers| {
                !writers.is_empty() && writers.is_disjoint(&services(&it.reads))
            })
        };
        earlier.into_iter().skip_while(|(_, it)| is_unrelated(it)).map(|(name, _)| *name).collect()
    }

    /// The distinct records that a later stage could read from a topic, and how often each is there.
    pub(super) fn log(&self, topic: &String) -> (Vec<Record>, Vec<usize>) {
        let Traffic { writes, reads } = &self.topics[topic];
        let uses = [&reads[..], writes].concat();
        let readable = writes.iter().filter(|it| self.clients.is_readable(**it, &uses));
        let records = readable.flat_map(|it| Record::of_batch(it.partition));
        let log = BTreeMap::from_iter(records.map(|it| ((it.partition, it.offset), it)));
        let mut distinct: BTreeMap<_, (&Record, usize)> = BTreeMap::new();
        for record in log.values() {
            distinct.entry((&record.key, &record.value)).or_insert((record, 0)).1 += 1;
        }
        let mut distinct = Vec::from_iter(distinct.into_values());
        distinct.sort_by_key(|(it, _)| (it.partition, it.offset));
        distinct.into_iter().map(|(record, copies)| (record.clone(), copies)).unzip()
    }
}

/// Finds the earliest stage that has a wrong record, and returns it with its part of the violation.
pub(super) fn blame(
    history: &History<'_>,
    flow: &Flow<'_>,
    sources: &Sources,
    violation: &Violation,
) -> (Stage, Violation) {
    let journal = &history.recording.journal;
    let interrupted = history.interruptions.iter().map(|it| &journal[it.position]);
    let hit = history.calls.iter().filter(|it| !it.faults.is_empty()).map(|it| it.entry);
    let faulted = Vec::from_iter(interrupted.chain(hit).flat_map(|it| &it.sender.service));
    let mut routes = BTreeMap::new();
    let mut stages = BTreeMap::new();
    let keys = Vec::from_iter(violation.records.iter().map(|Difference { record, .. }| {
        let route = routes.entry(&record.topic).or_insert_with(|| flow.upstream(&record.topic));
        let source = sources.of.get(record).map(|it| &it.topic);
        let is_traced =
            |it: &&&String| sources.traced.contains(&(record.topic.clone(), (**it).clone()));
        // The number of stages that only passed on what an earlier one did wrong.
        let innocent = match violation.kind {
            ViolationKind::Duplicated => route
                .iter()
                .take_while(|it| sources.repeated.contains(&(record.clone(), (**it).clone())))
                .count(),
            ViolationKind::Lost | ViolationKind::NoProgress => {
                route.iter().take_while(is_traced).take_while(|it| Some(**it) != source).count()
            }
            _ => 0,
        };
        let key = (&record.topic, innocent, source, history.attempts(record).is_empty());
        stages.entry(key).or_insert_with(|| stage(history, flow, route, key, &faulted));
        key
    }));
    let Some((_, stage)) = keys.iter().map(|key| &stages[key]).min_by_key(|(depth, _)| *depth)
    else {
        let id = violation.detail.split(", ").next();
        let owner = history
            .calls
            .iter()
            .find(|it| it.transactional_id.is_some() && it.transactional_id.as_deref() == id);
        // A fault in one service may have exposed the mistake of another.
        let all: BTreeSet<&String> = journal.iter().flat_map(|it| &it.sender.service).collect();
        let service = owner
            .and_then(|it| it.entry.sender.service.as_ref())
            .or(all.first().copied().filter(|_| all.len() == 1));
        return (Stage { service: service.cloned(), ..Stage::default() }, violation.clone());
    };
    let (mut own, mut keys) = (violation.clone(), keys.iter());
    // Reordered records come in pairs, which are of one topic.
    own.records.retain(|_| {
        keys.next().is_some_and(|key| {
            stages[key].1 == *stage || violation.kind == ViolationKind::Reordered
        })
    });
    (stage.clone(), own)
}

/// The stage that is `innocent` stages before the one that writes `topic`, and when its input began.
fn stage(
    history: &History<'_>,
    flow: &Flow<'_>,
    route: &[&String],
    (topic, innocent, source, was_never_sent): (&String, usize, Option<&String>, bool),
    faulted: &[&String],
) -> (Duration, Stage) {
    let (output, input) =
        (innocent.checked_sub(1).map(|at| route[at]), route.get(innocent).copied());
    let is_checked =
        |topic: &String| history.recording.comparison.expectation.records.contains_key(topic);
    // Without a match, nothing shows that the record reached a topic which is not checked.
    let is_certain = input.is_none_or(|it| source == Some(it) || is_checked(it) || !was_never_sent);
    let external =
        flow.topics.keys().filter(|it| !flow.is_intermediate(it)).map(|it| (*it).clone());
    let inputs = input.map_or_else(|| external.collect(), |it| [it.clone()].into());
    let writers = flow.topics.get(output.unwrap_or(topic)).map(|it| services(&it.writes));
    let readers = input.or(source).and_then(|it| flow.topics.get(it)).map(|it| services(&it.reads));
    let (writers, readers) = (writers.unwrap_or_default(), readers.unwrap_or_default());
    let suspects = [&writers & &readers, writers, readers.clone()]
        .into_iter()
        .find(|it| !it.is_empty())
        .unwrap_or_default();
    // A record that was neither read from Kafka nor sent to it may have been lost by any service.
    let is_anyone = !is_certain || (readers.is_empty() && was_never_sent && output.is_none());
    let service = faulted
        .iter()
        .copied()
        .find(|it| is_anyone || suspects.contains(it))
        .or(suspects.first().copied());
    let stage = Stage {
        service: service.cloned(),
        inputs: is_certain.then_some(inputs),
        output: output.cloned(),
    };
    (input.map_or(Duration::ZERO, |it| flow.first_write(it)), stage)
}
