//! What a run of a program left behind, and the facts about it that its journal holds.

use std::collections::BTreeSet;

use serde::{Deserialize, Serialize};
use testkit::harness::ErrorCode;
use testkit::model::internal::{ApiKey, ClientHistory, error_named, program_calls};
use testkit::model::journal::{Data, Entry, Partition, program_requests};

use super::{Identity, OutputError};
use crate::file::{printable, shell_word};

/// The most records that are read from all output topics together.
pub const MAX_READ_RECORDS: usize = 100_000;

/// Whether a client gives a batch up when its Produce fails with the error of this name.
pub fn is_fatal_produce_error(name: &str) -> bool {
    // An idempotent producer gets this error for the batches behind one that failed, and retries.
    error_named(name)
        .is_none_or(|it| it != ErrorCode::OutOfOrderSequenceNumber && !it.is_retriable())
}

/// A record of a topic.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
#[non_exhaustive]
pub struct Record {
    /// Its topic.
    pub topic: String,
    /// Its partition.
    pub partition: i32,
    /// Its offset, or -1 if it was sent but not appended.
    pub offset: i64,
    /// Its key.
    pub key: Option<Vec<u8>>,
    /// Its value.
    pub value: Option<Vec<u8>>,
    /// Its headers.
    pub headers: Vec<(String, Option<Vec<u8>>)>,
    /// If large parts were shortened, the id that the whole record has.
    pub(crate) shortened: Option<Box<(Identity, Result<String, OutputError>)>>,
}

impl Record {
    /// The records that the journal has kept of a produced batch.
    pub fn of_batch(batch: &Partition) -> impl Iterator<Item = Self> {
        let bytes = |data: &Option<Data>| data.as_ref().map(|it| it.bytes().to_vec());
        batch.records.iter().zip(0..).map(move |(record, index)| Self {
            topic: batch.topic.clone(),
            partition: batch.partition,
            offset: batch.offset.map_or(-1, |base| base + index),
            key: bytes(&record.key),
            value: bytes(&record.value),
            headers: record.headers.iter().map(|(name, it)| (name.clone(), bytes(it))).collect(),
            shortened: None,
        })
    }

    /// Replaces each part that is longer than `max_bytes` with its start and a hash. Returns the
    /// size that is left.
    #[cfg(feature = "host")]
    pub(crate) fn shorten(&mut self, expectation: &super::Expectation, max_bytes: usize) -> usize {
        let parts = [&self.key, &self.value].into_iter().chain(self.headers.iter().map(|it| &it.1));
        if parts.flatten().any(|it| it.len() > max_bytes) {
            let identity = expectation.identity(&self.topic).clone();
            self.shortened = Some(Box::new((identity, expectation.id_of(self))));
        }
        let headers = self.headers.iter_mut().map(|it| &mut it.1);
        let shorten = |part: &mut Vec<u8>| {
            if part.len() > max_bytes {
                *part = super::identity::label(part).into_bytes();
            }
            part.len()
        };
        [&mut self.key, &mut self.value].into_iter().chain(headers).flatten().map(shorten).sum()
    }

    /// Whether the value contains `part`, which is not empty.
    pub(super) fn contains(&self, part: &[u8]) -> bool {
        !part.is_empty() && memchr::memmem::find(self.bytes(), part).is_some()
    }

    /// The records of `input` with the longest value that this record's value contains.
    pub fn quoted<'a>(&self, input: &'a [Self]) -> Vec<&'a Self> {
        let mut quoted: Vec<&Self> = input.iter().filter(|it| self.contains(it.bytes())).collect();
        let longest = quoted.iter().map(|it| it.bytes().len()).max();
        quoted.retain(|it| Some(it.bytes().len()) == longest);
        quoted
    }

    pub(super) fn json(&self) -> Option<serde_json::Value> {
        serde_json::from_slice(self.bytes()).ok()
    }

    fn bytes(&self) -> &[u8] {
        self.value.as_deref().unwrap_or_default()
    }
}

/// How a program's run ended.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
#[non_exhaustive]
pub enum End {
    /// It exited with status 0, or became idle at the end of its input. Missing records are lost.
    #[default]
    Finished,
    /// It exited with another status and was not restarted. That excuses records that were never acknowledged.
    Failed,
    /// It was silent until the timeout. Missing records mean that it makes no progress.
    Stalled,
    /// It failed after each restart. Missing records mean that it makes no progress.
    KeptFailing,
}

/// The result of the user's `--check` or `--workload` command.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
#[non_exhaustive]
pub struct CheckResult {
    /// Whether it exited with status 0.
    pub passed: bool,
    /// What it printed.
    pub output: String,
}

/// The state after a program's run.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
#[non_exhaustive]
pub struct Observation {
    /// The `read_committed` records of the output topics, with each partition in offset order.
    pub records: Vec<Record>,
    /// Whether there are more than the [`MAX_READ_RECORDS`] that were read.
    pub is_truncated: bool,
    /// How the run ended.
    pub end: End,
    /// The transactional ids whose transaction the program left open when it finished or was idle.
    pub open_transactions: Vec<String>,
    /// `None` if no check was run.
    pub check: Option<CheckResult>,
    /// `None` if no workload has ended.
    pub workload: Option<CheckResult>,
    /// The ids that the workload has acknowledged.
    pub acked: Vec<String>,
}

/// The batches that the program got into a log.
pub(super) fn written_batches(journal: &[Entry]) -> impl Iterator<Item = &Partition> {
    let produces = program_calls(journal).filter(|call| call.api == ApiKey::Produce);
    produces
        .flat_map(|call| call.parts())
        .filter(|batch| batch.is_written())
        .map(|batch| batch.partition)
}

/// Kafka Streams keeps state in these topics, and may write them differently after a failure.
pub(super) fn is_internal(topic: &str) -> bool {
    topic.starts_with("__") || topic.ends_with("-changelog") || topic.ends_with("-repartition")
}

/// The topics that the program wrote, without the internal ones of Kafka and Kafka Streams.
pub fn written_topics(journal: &[Entry]) -> BTreeSet<String> {
    let topics = written_batches(journal).map(|batch| &batch.topic);
    topics.filter(|topic| !is_internal(topic)).cloned().collect()
}

/// The partitions from which the program fetched records.
pub(super) fn consumed_partitions(journal: &[Entry]) -> BTreeSet<(&str, i32)> {
    let fetches = program_requests(journal).filter(|request| request.is_fetch());
    let with_records = fetches.flat_map(|it| &it.partitions).filter(|it| it.end_offset.is_some());
    with_records.map(|it| (it.topic.as_str(), it.partition)).collect()
}

/// Whether the program reads through a share group, which delivers records in no fixed order.
pub(super) fn uses_share_group(journal: &[Entry]) -> bool {
    program_calls(journal).any(|call| call.api == ApiKey::ShareFetch)
}

/// Explains that the program's share group has delivered nothing and starts at the latest offset,
/// if that is so.
pub fn skipped_share_input(journal: &[Entry]) -> Option<String> {
    let history = ClientHistory::of(journal);
    let mut groups = history.groups().iter();
    let (id, _) = groups.find(|(_, it)| it.share_config.is_some_and(|it| it.starts_at_latest))?;
    let group = printable(id);
    history.shares().partitions().keys().all(|it| it.0 != *id).then(|| {
        format!(
            "share group {group} delivered no record. It starts at the latest offset, which skips \
             input that is there before the program. Add the step `set-group-config: {{group: \
             {group}, config: {{share.auto.offset.reset: earliest}}}}`"
        )
    })
}

/// A sentence with the options that select the output among `candidates`. Those whose records quote
/// the input are preferred.
pub(crate) fn suggest_output_topics(
    journal: &[Entry],
    candidates: &BTreeSet<String>,
) -> Option<String> {
    const SAMPLE: usize = 100;
    let input = input_records(journal);
    let carries_input = |topic: &&String| {
        let batches = written_batches(journal).filter(|it| it.topic == **topic);
        let sample = Vec::from_iter(batches.flat_map(Record::of_batch).take(SAMPLE));
        let quoting = sample.iter().filter(|it| {
            input.iter().take(SAMPLE * SAMPLE).any(|input| it.contains(input.bytes()))
        });
        2 * quoting.count() > sample.len() && 2 * sample.len() >= input.len().min(SAMPLE)
    };
    let carriers = Vec::from_iter(candidates.iter().filter(carries_input));
    let topics = if carriers.is_empty() { Vec::from_iter(candidates) } else { carriers };
    let options = topics.iter().map(|it| format!("--output-topic {}", shell_word(it)));
    let options = options.reduce(|all, next| format!("{all} {next}"))?;
    Some(format!("To check only its output, pass `{options}`"))
}

/// The records that the scenario's own steps or its workload wrote to the topics that the program fetches.
pub fn input_records(journal: &[Entry]) -> Vec<Record> {
    let fetches = program_requests(journal).filter(|request| request.is_fetch());
    let topics: BTreeSet<&String> =
        fetches.flat_map(|it| &it.partitions).map(|it| &it.topic).collect();
    let own = journal.iter().filter(|entry| !entry.is_from_program()).filter_map(Entry::request);
    let batches = own.flat_map(|request| &request.partitions);
    batches
        .filter(|it| it.applied && topics.contains(&it.topic))
        .flat_map(Record::of_batch)
        .collect()
}
