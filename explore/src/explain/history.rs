//! Queries on the requests that a program sent in one run.

use std::collections::BTreeMap;
use std::fmt;
use std::ops::{Deref, Range};
use std::time::Duration;

use scenarios::output::{Record, RecordId};
use testkit::model::journal::{
    Applied, Delivery, Entry, Event, Partition, ProgramChange, Request, ShareRecords,
};

use super::Recording;
use super::sources::{self, Source};

/// A request of the program.
#[derive(Clone, Copy)]
pub(super) struct Call<'a> {
    /// Its position in the journal.
    pub(super) position: usize,
    entry: &'a Entry,
    pub(super) request: &'a Request,
}

impl Deref for Call<'_> {
    type Target = Request;

    fn deref(&self) -> &Request {
        self.request
    }
}

impl<'a> Call<'a> {
    pub(super) fn started(self) -> Duration {
        self.entry.started()
    }

    pub(super) fn ended(self) -> Duration {
        if self.delivery == Delivery::Pending { Duration::MAX } else { self.entry.at() }
    }

    pub(super) fn broker(self) -> String {
        self.entry.node.map_or("a broker".to_owned(), |node| format!("broker {node}"))
    }

    /// What the client saw of the request, as a predicate: "failed with NOT_COORDINATOR".
    pub(super) fn outcome(self) -> String {
        match self.delivery {
            Delivery::Delivered if self.errors.is_empty() => "succeeded".to_owned(),
            Delivery::Delivered => format!("failed with {}", self.errors.join(" and ")),
            Delivery::BrokerStopped => "got no response because the broker stopped".to_owned(),
            _ => "got no response".to_owned(),
        }
    }

    fn parts(self) -> impl Iterator<Item = Part<'a>> {
        self.request.partitions.iter().map(move |partition| Part { call: self, partition })
    }
}

/// One partition of a request. It is displayed as `topic-partition`.
#[derive(Clone, Copy)]
pub(super) struct Part<'a> {
    pub(super) call: Call<'a>,
    pub(super) partition: &'a Partition,
}

impl fmt::Display for Part<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}-{}", self.partition.topic, self.partition.partition)
    }
}

impl<'a> Part<'a> {
    pub(super) fn offset(self) -> i64 {
        self.partition.offset.unwrap_or(-1)
    }

    /// The offsets that a Fetch returned or a Produce wrote.
    pub(super) fn offsets(self) -> Range<i64> {
        self.offset()..self.partition.end_offset.unwrap_or(-1)
    }

    /// Whether a fetch returned this offset. A ShareFetch can skip some within its range.
    fn has_offset(self, offset: i64) -> bool {
        let acquired = &self.partition.acquired;
        self.offsets().contains(&offset)
            && (acquired.is_empty() || acquired.iter().any(|it| it.offsets().contains(&offset)))
    }

    pub(super) fn group(self) -> &'a str {
        self.call.request.group.as_deref().unwrap_or("?")
    }

    pub(super) fn is_acknowledged(self) -> bool {
        self.call.acknowledged(self.partition)
    }

    pub(super) fn is_of(self, source: &Source) -> bool {
        self.partition.topic == source.topic && self.partition.partition == source.partition
    }

    pub(super) fn has_partition_of(self, other: Self) -> bool {
        (&self.partition.topic, self.partition.partition)
            == (&other.partition.topic, other.partition.partition)
    }
}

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

/// A moment at which an instance stopped working against its will.
#[derive(Clone, Copy)]
pub(super) struct Interruption {
    pub(super) position: usize,
    pub(super) at: Duration,
    pub(super) change: ProgramChange,
}

impl fmt::Display for Interruption {
    /// The object of "before" or "after".
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.change {
            ProgramChange::Killed => f.write_str("the crash"),
            change => write!(f, "the program {change}"),
        }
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

/// A run, indexed for the rules.
pub(super) struct History<'a> {
    pub(super) recording: &'a Recording,
    /// In the order of their arrival.
    pub(super) calls: Vec<Call<'a>>,
    pub(super) interruptions: Vec<Interruption>,
    /// The offset commits that took effect, in order.
    pub(super) commits: Vec<Part<'a>>,
    pub(super) shares: ShareRecords,
    attempts: BTreeMap<RecordId, Vec<Attempt<'a>>>,
    sources: BTreeMap<RecordId, Source>,
}

impl<'a> History<'a> {
    pub(super) fn new(recording: &'a Recording) -> Self {
        let (journal, expectation) = (&recording.journal, &recording.comparison.expectation);
        let (mut calls, mut interruptions, mut latest) = (Vec::new(), Vec::new(), BTreeMap::new());
        for (position, entry) in journal.iter().enumerate() {
            match &entry.event {
                Event::Request(request) if entry.is_from_program() => {
                    calls.push(Call { position, entry, request });
                }
                &Event::Program { ref name, change } => {
                    let is_involuntary = match (latest.insert(name, change), change) {
                        (_, ProgramChange::Killed | ProgramChange::Frozen) => true,
                        (Some(ProgramChange::Killed | ProgramChange::Stopped), _) => false,
                        (_, ProgramChange::Exited { status }) => status != Some(0),
                        _ => false,
                    };
                    let interruption = Interruption { position, at: entry.at(), change };
                    interruptions.extend(is_involuntary.then_some(interruption));
                }
                _ => {}
            }
        }
        calls.sort_by_key(|call| call.started());
        let mut attempts: BTreeMap<RecordId, Vec<Attempt<'a>>> = BTreeMap::new();
        for batch in calls.iter().flat_map(|call| call.parts()) {
            for record in Record::of_batch(batch.partition) {
                if let Ok(id) = expectation.identify(&record) {
                    let offset = if batch.partition.applied { record.offset } else { -1 };
                    attempts.entry(id).or_default().push(Attempt {
                        batch,
                        call: batch.call,
                        offset,
                    });
                }
            }
        }
        let sources = sources::trace(expectation, journal);
        let mut history = Self {
            recording,
            calls,
            interruptions,
            commits: Vec::new(),
            shares: ShareRecords::of_program(journal),
            attempts,
            sources,
        };
        let takes_effect = |call: &&Call<'a>| match call.api.as_str() {
            "OffsetCommit" => true,
            "TxnOffsetCommit" => history.is_committed(**call),
            _ => false,
        };
        let commits = history.calls.iter().filter(takes_effect).flat_map(|call| call.parts());
        let commits = commits.filter(|commit| commit.partition.applied).collect();
        history.commits = commits;
        history
    }

    pub(super) fn requests(&self, api: &str) -> impl DoubleEndedIterator<Item = Call<'a>> {
        self.calls.iter().copied().filter(move |call| call.api == api)
    }

    pub(super) fn parts(&self, api: &str) -> impl Iterator<Item = Part<'a>> {
        self.requests(api).flat_map(Call::parts)
    }

    pub(super) fn attempts(&self, record: &RecordId) -> &[Attempt<'a>] {
        self.attempts.get(record).map_or(&[], Vec::as_slice)
    }

    pub(super) fn source(&self, record: &RecordId) -> Option<&Source> {
        self.sources.get(record)
    }

    pub(super) fn interruption_after(&self, time: Duration) -> Option<Interruption> {
        self.interruptions.iter().copied().find(|it| it.at >= time)
    }

    /// The fetches that gave the program `source`, or any records if it is unknown.
    pub(super) fn deliveries(&self, source: Option<&Source>) -> Vec<Part<'a>> {
        let has_source = |part: &Part<'_>| match source {
            Some(source) => part.is_of(source) && part.has_offset(source.offset),
            None => !part.offsets().is_empty(),
        };
        let fetches =
            self.calls.iter().filter(|call| call.is_fetch()).flat_map(|call| call.parts());
        fetches.filter(|part| part.is_acknowledged() && has_source(part)).collect()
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

    /// The EndTxn requests that follow `call` for its producer and epoch.
    pub(super) fn endings(&self, call: Call<'a>) -> impl Iterator<Item = Call<'a>> {
        let later = &self.calls[self.calls.partition_point(|it| it.started() < call.started())..];
        later.iter().copied().filter(move |end| {
            end.api == "EndTxn"
                && (&end.transactional_id, end.producer_id, end.producer_epoch)
                    == (&call.transactional_id, call.producer_id, call.producer_epoch)
        })
    }

    /// The EndTxn that ended the transaction of `call`.
    pub(super) fn ending(&self, call: Call<'a>) -> Option<Call<'a>> {
        self.endings(call).find(|end| end.applied != Applied::No)
    }

    pub(super) fn is_committed(&self, call: Call<'a>) -> bool {
        self.ending(call).is_some_and(|end| end.commit == Some(true))
    }

    /// The last commit before `time`, of the partition of `source` if that is known.
    pub(super) fn commit_before(
        &self,
        source: Option<&Source>,
        time: Duration,
    ) -> Option<Part<'a>> {
        let is_relevant = |it: &Part<'_>| source.is_none_or(|source| it.is_of(source));
        self.commits.iter().copied().rfind(|it| it.call.started() <= time && is_relevant(it))
    }
}
