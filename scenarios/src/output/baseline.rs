//! Derives the expected output from runs without faults, or explains why they give none.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};

use testkit::model::internal::ClientHistory;
use testkit::model::journal::{Entry, ShareRecords};

use super::identity::label;
use super::observation::{consumed_partitions, uses_share_group};
use super::text::{count, listed};
use super::{
    End, Expectation, Guarantee, Identity, KeyRecords, Observation, OutputError, Record,
    input_records,
};
use crate::file::printable;

/// The share of a file's limits that the expected records may use. A key counts as seven values.
const MAX_VALUES: usize = 42_000;
const VALUES_PER_KEY: usize = 7;
const MAX_BYTES: usize = 700_000;
/// Beyond this many pairs of records, no input is searched for in the output.
const MAX_TRACED_PAIRS: usize = 250_000;

/// What the runs without faults have in common.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
#[non_exhaustive]
pub struct Baseline {
    /// What every run must write.
    pub expectation: Expectation,
    /// What a comparison with it cannot show, in phrases.
    pub not_checked: Vec<String>,
}

/// Derives the expected output from runs without faults, each given with its journal.
///
/// Fails if a run went wrong, if the runs disagree, if there is nothing to compare, or if the
/// output would not fit in a scenario file.
pub fn derive(
    guarantee: Guarantee,
    id: &Identity,
    runs: &[(&Observation, &[Entry])],
) -> Result<Baseline, OutputError> {
    for (observation, journal) in runs {
        check_end(observation)?;
        check_input_is_consumed(observation, journal)?;
        check_input_is_acknowledged(journal)?;
    }
    let is_observable = |run: &Observation| !run.records.is_empty() || run.check.is_some();
    let Some((first, journal)) = runs.iter().find(|(run, _)| is_observable(run)) else {
        return Err(OutputError(
            "nothing was observed: without faults, the program wrote no record that a \
             read_committed consumer sees. Give it input in a scenario file, or pass --check COMMAND \
             for its effects outside Kafka"
                .into(),
        ));
    };
    let topics: BTreeSet<&String> =
        runs.iter().flat_map(|(run, _)| &run.records).map(|record| &record.topic).collect();
    let mut expectation = Expectation { guarantee, id: id.clone(), ..Expectation::default() };
    let sources = Sources::of(journal, first.records.len());
    for topic in topics {
        let outputs: Vec<Vec<&Record>> = runs
            .iter()
            .map(|(run, _)| run.records.iter().filter(|it| it.topic == *topic).collect())
            .collect();
        expectation.records.insert(topic.clone(), derive_topic(topic, id, &outputs, &sources)?);
    }
    let groups = || expectation.records.values().flatten();
    let values: usize = groups().map(|group| group.ids.len() + VALUES_PER_KEY).sum();
    let bytes = serde_json::to_vec(&expectation.records).map_or(usize::MAX, |json| json.len());
    if first.is_truncated || values > MAX_VALUES || bytes > MAX_BYTES {
        return Err(OutputError(format!(
            "the output is too large to store in a finding: {} with {}, whose ids take {bytes} \
             bytes. The limits are {MAX_VALUES} records, where each key counts as {VALUES_PER_KEY} \
             more, and {MAX_BYTES} bytes. Give the program less input; a few dozen records are enough",
            count(first.records.len(), "record"),
            count(groups().count(), "key"),
        )));
    }
    Ok(Baseline { not_checked: expectation.blind_spots(first, journal), expectation })
}

fn check_end(run: &Observation) -> Result<(), OutputError> {
    let problem = match (run.end, &run.check) {
        (End::Failed | End::KeptFailing, _) => "the program exits with an error".to_owned(),
        _ if !run.open_transactions.is_empty() => {
            let ids = printable(&listed(&run.open_transactions));
            format!("the program leaves transaction {ids} open")
        }
        (End::Stalled, _) => "the program stops making progress".to_owned(),
        (_, Some(check)) if !check.passed => match check.output.trim().lines().last() {
            Some(line) => format!("--check fails ({})", printable(line)),
            None => "--check fails".to_owned(),
        },
        _ => return Ok(()),
    };
    Err(OutputError(format!("{problem} even without faults; repair that first")))
}

/// After a restart, a program that stops early would rightly write records that are not expected.
fn check_input_is_consumed(run: &Observation, journal: &[Entry]) -> Result<(), OutputError> {
    let commits = ClientHistory::of(journal).commits;
    let committed = commits.iter().map(|it| ((&*it.partition.0, it.partition.1), it.offset));
    let committed: BTreeMap<(&str, i32), i64> = committed.collect();
    let consumed = consumed_partitions(journal);
    let Sources { input, searches_values, .. } = Sources::of(journal, run.records.len());
    let is_quoted = |record: &Record| {
        run.records.iter().any(|it| !it.quoted(std::slice::from_ref(record)).is_empty())
    };
    let quotes_input = searches_values && input.iter().any(is_quoted);
    let is_left = |record: &Record| {
        let partition = (record.topic.as_str(), record.partition);
        consumed.contains(&partition)
            && committed.keys().any(|(topic, _)| *topic == record.topic)
            && committed.get(&partition).is_none_or(|offset| {
                // Some programs commit the last processed offset instead of the next one.
                *offset < record.offset
                    || (*offset == record.offset && quotes_input && !is_quoted(record))
            })
    };
    match input.iter().find(|record| is_left(record)) {
        Some(Record { topic, partition, offset, .. }) => Err(OutputError(format!(
            "without faults, the program ended before it committed offset {offset} of \
             {topic}-{partition}, so its whole output is unknown. Give it only as much input as \
             it processes, and commit before it exits"
        ))),
        None => Ok(()),
    }
}

/// The same for share groups. Records before the first delivered one precede the group's start.
fn check_input_is_acknowledged(journal: &[Entry]) -> Result<(), OutputError> {
    let (input, delivered) = (input_records(journal), ShareRecords::of_program(journal));
    for ((group, topic, partition), records) in delivered.partitions() {
        let start = records.keys().next().copied().unwrap_or(0);
        let left = input.iter().find(|it| {
            (&it.topic, it.partition) == (topic, *partition)
                && it.offset >= start
                && records.get(&it.offset).is_none_or(|record| record.is_in_flight())
        });
        if let Some(Record { offset, .. }) = left {
            return Err(OutputError(format!(
                "without faults, the program ended before share group {} had accepted or rejected \
                 offset {offset} of {topic}-{partition}, so its whole output is unknown. Give it \
                 only as much input as it processes, and close its consumer before it exits",
                printable(group)
            )));
        }
    }
    Ok(())
}

/// The ids of each key in one run, in order.
type ByKey = BTreeMap<Option<String>, Vec<String>>;

fn by_key(id: &Identity, records: &[&Record], with_keys: bool) -> Result<ByKey, OutputError> {
    let mut groups = ByKey::new();
    for record in records {
        let key = record.key.as_deref().filter(|_| with_keys).map(label);
        groups.entry(key).or_default().push(id.of(record)?);
    }
    Ok(groups)
}

/// Returns a record that two runs wrote a different number of times, with both numbers.
fn disagreement(runs: &[ByKey]) -> Option<(&str, [usize; 2])> {
    runs[1..].iter().find_map(|other| {
        let mut copies: BTreeMap<_, [usize; 2]> = BTreeMap::new();
        for (side, run) in [&runs[0], other].into_iter().enumerate() {
            for (key, ids) in run {
                ids.iter().for_each(|id| copies.entry((key, id)).or_default()[side] += 1);
            }
        }
        let ((_, id), numbers) = copies.into_iter().find(|(_, [one, other])| one != other)?;
        Some((id.as_str(), numbers))
    })
}

fn derive_topic(
    topic: &str,
    id: &Identity,
    outputs: &[Vec<&Record>],
    sources: &Sources,
) -> Result<Vec<KeyRecords>, OutputError> {
    let group = |id: &Identity, with_keys: bool| -> Result<Vec<ByKey>, OutputError> {
        outputs.iter().map(|records| by_key(id, records, with_keys)).collect()
    };
    let mut runs = group(id, true)?;
    if disagreement(&runs).is_some() {
        // The keys may be random, while the ids are not.
        runs = group(id, false)?;
    }
    if let Some((example, [one, other])) = disagreement(&runs) {
        let sizes: Vec<usize> = outputs.iter().map(Vec::len).collect();
        let alternatives = outputs[0].first().map(|it| Identity::alternatives(it));
        let stable = alternatives.into_iter().flatten().filter_map(|id| {
            let runs = group(&id, false).ok().filter(|runs| disagreement(runs).is_none())?;
            Some((Reverse(runs[0].values().flatten().collect::<BTreeSet<_>>().len()), id))
        });
        let remedy = match stable.min_by_key(|(distinct, _)| *distinct) {
            Some((_, id)) => format!("They agree with `--id {}`", printable(&id.to_string())),
            None if sizes.iter().all(|size| *size == sizes[0]) => "If records hold timestamps or \
                random data, select a stable part with `--id key`, `--id header:NAME` or `--id /json/pointer`"
                .to_owned(),
            None => "The program must write the same records in every run; if it keeps state \
                     outside Kafka, clear that with --reset COMMAND"
                .to_owned(),
        };
        return Err(OutputError(format!(
            "the runs without faults disagree: they wrote {} records to {topic}, and {example} \
             appears {} in one and {} in another. {remedy}",
            listed(sizes),
            count(one, "time"),
            count(other, "time"),
        )));
    }
    let mut records_of: BTreeMap<Option<String>, Vec<&Record>> = BTreeMap::new();
    for record in &outputs[0] {
        records_of.entry(record.key.as_deref().map(label)).or_default().push(record);
    }
    let groups = runs[0].iter().map(|(key, ids)| {
        let is_determined = || {
            let records = &records_of[key];
            !sources.is_shared
                && runs.iter().all(|run| run[key] == *ids)
                && records.iter().all(|record| record.partition == records[0].partition)
                && sources.is_one_partition(records)
        };
        let ordered = key.is_some() && (ids.len() == 1 || is_determined());
        KeyRecords { key: key.clone(), ids: ids.clone(), ordered }
    });
    Ok(groups.collect())
}

/// Traces output to the input. Kafka orders records only within a partition, so runs that agree on
/// the order of records from several partitions may do so by luck.
struct Sources {
    /// Whether a share group delivers the input, in any order.
    is_shared: bool,
    reads_one_partition: bool,
    searches_values: bool,
    input: Vec<Record>,
}

impl Sources {
    fn of(journal: &[Entry], output_records: usize) -> Self {
        let input = input_records(journal);
        Self {
            is_shared: uses_share_group(journal),
            reads_one_partition: consumed_partitions(journal).len() <= 1,
            searches_values: input.len() * output_records <= MAX_TRACED_PAIRS,
            input,
        }
    }

    /// Whether `records`, which have one key, all come from one input partition.
    fn is_one_partition(&self, records: &[&Record]) -> bool {
        if self.reads_one_partition {
            return true;
        }
        let searched = if self.searches_values { &self.input[..] } else { &[] };
        let quoted: Vec<Vec<&Record>> = records.iter().map(|it| it.quoted(searched)).collect();
        let sources = if quoted.iter().any(Vec::is_empty) {
            self.input.iter().filter(|it| it.key == records[0].key).collect()
        } else {
            quoted.concat()
        };
        sources.iter().map(|it| (&it.topic, it.partition)).collect::<BTreeSet<_>>().len() == 1
    }
}
