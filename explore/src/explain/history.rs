//! Queries on the requests that a program sent in one run.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::time::Duration;

use protocol::ApiKey;
use scenarios::internal::shown;
use scenarios::output::{Record, RecordId};
use testkit::model::internal::{
    Batch, ClientHistory, Interruption, TransactionState, deliveries, is_change, program_calls,
};
pub(super) use testkit::model::internal::{Call, Part};
use testkit::model::journal::{Entry, ProgramChange};

use super::Recording;
use super::sources::{self, Source, Sources};
use super::stage::Stage;

const MAX_NAME_CHARS: usize = 48;

/// One attempt to write a record.
#[derive(Clone, Copy)]
pub(super) struct Attempt<'a> {
    pub(super) batch: Part<'a>,
    pub(super) call: Call<'a>,
    /// The record's offset, or -1 if it was not appended.
    pub(super) offset: i64,
}

impl Attempt<'_> {
    /// The partition and offset at which the record was appended.
    pub(super) fn location(self) -> (i32, i64) {
        (self.batch.partition.partition, self.offset)
    }
}

/// Names an interruption as the object of "before" or "after".
pub(super) fn event(interruption: Interruption) -> String {
    match interruption.change {
        ProgramChange::Killed => "the crash".to_owned(),
        change => format!("the program {change}"),
    }
}

/// Input that the program was given twice.
pub(super) struct Redelivery<'a> {
    pub(super) first: Part<'a>,
    pub(super) second: Part<'a>,
}

impl fmt::Display for Redelivery<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let (first, second) = (self.first.offsets(), self.second.offsets());
        let both = first.start.max(second.start)..first.end.min(second.end);
        let both = both.filter(|it| self.first.has_offset(*it) && self.second.has_offset(*it));
        write!(f, "{} of {}", sources::offsets(both), self.second)
    }
}

/// One stage of a run, indexed for the rules.
pub(super) struct History<'a> {
    pub(super) recording: &'a Recording,
    /// In the order of their arrival.
    pub(super) calls: Vec<Call<'a>>,
    pub(super) clients: &'a ClientHistory,
    pub(super) interruptions: Vec<Interruption>,
    /// See [`Stage::output`].
    pub(super) output: Option<String>,
    /// The offset commits that took effect, in order.
    pub(super) commits: Vec<Part<'a>>,
    /// Whether sentences may have the keys and values of records.
    pub(super) quotes_records: bool,
    attempts: BTreeMap<RecordId, Vec<Attempt<'a>>>,
    sources: &'a Sources,
}

impl<'a> History<'a> {
    pub(super) fn new(
        recording: &'a Recording,
        (clients, sources): (&'a ClientHistory, &'a Sources),
        stage: &Stage,
    ) -> Self {
        let (journal, expectation) = (&recording.journal, &recording.comparison.expectation);
        let is_own =
            |entry: &Entry| stage.service.is_none() || entry.sender.service == stage.service;
        let interruptions =
            clients.interruptions().filter(|it| is_own(&journal[it.position])).collect();
        let is_of_stage = |call: &Call<'_>| {
            let reads = |inputs: &BTreeSet<String>| {
                call.partitions.iter().any(|it| inputs.contains(&it.topic))
            };
            let writes = matches!(call.api, ApiKey::Produce | ApiKey::AddPartitionsToTxn);
            is_own(call.entry)
                && (writes || call.partitions.is_empty() || stage.inputs.as_ref().is_none_or(reads))
        };
        let mut calls: Vec<Call<'a>> = program_calls(journal).filter(is_of_stage).collect();
        calls.sort_by_key(|call| call.started());
        let mut attempts: BTreeMap<RecordId, Vec<Attempt<'a>>> = BTreeMap::new();
        for batch in calls.iter().flat_map(|call| call.parts()) {
            // What an earlier stage sends stands for the records that are expected in the end.
            let is_early = stage.output.as_ref() == Some(&batch.partition.topic);
            let topics =
                expectation.records.keys().filter(|it| is_early || **it == batch.partition.topic);
            let (call, is_appended) = (batch.call, Batch::of(batch).offset.is_some());
            for topic in topics {
                for mut record in Record::of_batch(batch.partition) {
                    record.topic.clone_from(topic);
                    let Ok(id) = expectation.identify(&record) else { continue };
                    let offset = if is_appended { record.offset } else { -1 };
                    attempts.entry(id).or_default().push(Attempt { batch, call, offset });
                }
            }
        }
        let stored: BTreeSet<usize> = clients.commits().map(|it| it.position).collect();
        let commits =
            calls.iter().filter(|it| stored.contains(&it.position)).flat_map(|it| it.parts());
        let commits = commits.filter(|commit| commit.partition.applied).collect();
        let output = stage.output.clone();
        Self {
            recording,
            calls,
            clients,
            interruptions,
            output,
            commits,
            quotes_records: true,
            attempts,
            sources,
        }
    }

    /// A record's id, shortened and in backquotes, or else its number among the run's wrong records.
    pub(super) fn name(&self, record: &RecordId) -> String {
        if !self.quotes_records {
            let violations = self.recording.comparison.violations.iter();
            let wrong = violations.flat_map(|violation| &violation.records);
            let earlier = wrong.take_while(|difference| difference.record != *record).count();
            return format!("record #{}", earlier + 1);
        }
        let id = shown(&record.id);
        let start: String = id.chars().take(MAX_NAME_CHARS).collect();
        format!("`{start}{}`", if start.len() < id.len() { "..." } else { "" })
    }

    pub(super) fn requests(&self, api: ApiKey) -> impl DoubleEndedIterator<Item = Call<'a>> {
        self.calls.iter().copied().filter(move |call| call.api == api)
    }

    pub(super) fn parts(&self, api: ApiKey) -> impl Iterator<Item = Part<'a>> {
        self.requests(api).flat_map(Call::parts)
    }

    pub(super) fn attempts(&self, record: &RecordId) -> &[Attempt<'a>] {
        self.attempts.get(record).map_or(&[], Vec::as_slice)
    }

    pub(super) fn source(&self, record: &RecordId) -> Option<&Source> {
        self.sources.of.get(record)
    }

    /// Whether the partition of an input record had records before the program first started.
    pub(super) fn precedes_program(&self, source: &Source) -> bool {
        let journal = &self.recording.journal;
        let earlier = journal.iter().take_while(|entry| !is_change(entry, ProgramChange::Started));
        let mut batches = earlier.filter_map(Call::of).flat_map(Call::parts);
        batches.any(|batch| source.is_in(batch) && batch.partition.applied)
    }

    pub(super) fn interruption_after(&self, time: Duration) -> Option<Interruption> {
        self.interruptions.iter().copied().find(|it| it.at >= time)
    }

    /// The fetches that gave the program `source`, or any records if it is unknown.
    pub(super) fn deliveries(&self, source: Option<&Source>) -> Vec<Part<'a>> {
        let has_source = |part: &Part<'_>| {
            source.is_none_or(|source| source.is_in(*part) && part.has_offset(source.offset))
        };
        deliveries(self.calls.iter().copied()).filter(has_source).collect()
    }

    /// The first time since `time` that the program fetched `source` again, or any input.
    pub(super) fn redelivery(
        &self,
        source: Option<&Source>,
        time: Duration,
    ) -> Option<Redelivery<'a>> {
        let deliveries = self.deliveries(source);
        let later = deliveries.iter().enumerate().filter(|(_, it)| it.call.ended() >= time);
        later.into_iter().find_map(|(index, &second)| {
            let overlaps = |it: &&Part<'_>| {
                it.has_partition_of(second) && it.has_offset(second.offset()) || source.is_some()
            };
            Some(Redelivery { first: *deliveries[..index].iter().find(overlaps)?, second })
        })
    }

    /// The requests of the transaction that `call` belongs to.
    pub(super) fn transaction(&self, call: Call<'a>) -> impl Iterator<Item = Call<'a>> {
        let id = |call: Call<'_>| self.clients.transaction(call).map(|it| it.id.number);
        self.calls.iter().copied().filter(move |other| id(*other) == id(call))
    }

    /// The EndTxn that ended the transaction of `call`, or left it in doubt.
    pub(super) fn ending(&self, call: Call<'a>) -> Option<Call<'a>> {
        let position = self.clients.transaction(call)?.ending?.position;
        self.transaction(call).find(|end| end.position == position)
    }

    pub(super) fn is_committed(&self, call: Call<'a>) -> bool {
        self.clients.transaction(call).is_some_and(|it| it.state == TransactionState::Committed)
    }

    /// The first commit past an input record.
    pub(super) fn commit_past(&self, source: &Source) -> Option<Part<'a>> {
        self.commits.iter().copied().find(|it| source.is_in(*it) && it.offset() > source.offset)
    }

    /// The last commit before `time`, of the partition of `source` if that is known.
    pub(super) fn commit_before(
        &self,
        source: Option<&Source>,
        time: Duration,
    ) -> Option<Part<'a>> {
        let is_relevant = |it: &Part<'_>| source.is_none_or(|source| source.is_in(*it));
        self.commits.iter().copied().rfind(|it| it.call.started() <= time && is_relevant(it))
    }
}
