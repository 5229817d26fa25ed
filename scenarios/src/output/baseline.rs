//! Derives the expected output from runs without faults, or explains why they give none.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};

use testkit::model::internal::{ClientHistory, Commit};
use testkit::model::journal::{Entry, ShareRecords};

use super::identity::{label, shown};
use super::letters::letters;
use super::observation::{consumed_partitions, suggest_output_topics, written_topics};
use super::order::{Sources, is_traceable};
use super::text::{count, last_line, listed};
use super::{
    End, Expectation, Guarantee, Identity, KeyRecords, MAX_READ_RECORDS, Observation, OutputError,
    Record, Records, ViolationKind, fields, input_records,
};
use crate::file::{printable, shell_word};

/// If more fields differ between runs, their names most likely do.
const MAX_SUGGESTED_FIELDS: usize = 10;
const MAX_REPORTED_TOPICS: usize = 4;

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
/// output is too large.
pub fn derive(
    guarantee: Guarantee,
    id: &Identity,
    runs: &[(&Observation, &[Entry])],
) -> Result<Baseline, OutputError> {
    derive_like(&Expectation { guarantee, id: id.clone(), ..Expectation::default() }, runs)
}

/// Like [`derive()`], with the settings of `template`.
pub fn derive_like(
    template: &Expectation,
    runs: &[(&Observation, &[Entry])],
) -> Result<Baseline, OutputError> {
    for (observation, journal) in runs {
        check_end(observation, template.check_only)?;
        check_input_is_consumed(observation, journal)?;
        check_input_is_acknowledged(journal)?;
    }
    let is_observable = |run: &Observation| !run.records.is_empty() || run.check.is_some();
    let Some((first, journal)) = runs.iter().find(|(run, _)| is_observable(run)) else {
        runs.iter().try_for_each(|(run, journal)| check_topics(template, run, journal))?;
        return Err(OutputError(
            "nothing was observed: without faults, the program wrote no record that a \
             read_committed consumer sees. Give it input in a scenario file, or pass --check COMMAND \
             for its effects outside Kafka"
                .into(),
        ));
    };
    let mut expectation = template.clone();
    if !template.check_only {
        check_topics(template, first, journal)?;
        match runs.iter().any(|(run, _)| !run.acked.is_empty()) {
            true => (expectation.topics, expectation.acked) = (acked_topics(template, runs)?, true),
            false => expectation.records = derive_records(template, runs, first, journal)?,
        }
        if !expectation.acked {
            let counts = runs.iter().map(|(run, journal)| {
                let letters = letters(&expectation, run, journal);
                letters.iter().filter(|it| template.dead_letters.contains(&it.topic)).count()
            });
            expectation.unlisted_letters = counts.min().unwrap_or(0);
        }
    }
    let not_checked = expectation.promising(&first.acked, &[]).blind_spots(first, journal);
    Ok(Baseline { not_checked, expectation })
}

fn check_topics(
    template: &Expectation,
    run: &Observation,
    journal: &[Entry],
) -> Result<(), OutputError> {
    let with_ids = template.id_by_topic.keys().filter(|it| !template.dead_letters.contains(it));
    let selected = template.topics.iter().map(|topic| ("--output-topic", topic));
    let unwritten = selected
        .chain(with_ids.map(|topic| ("the topic of --id", topic)))
        .find(|(_, topic)| run.records.iter().all(|it| it.topic != **topic));
    Err(OutputError(match unwritten {
        _ if run.is_truncated => format!(
            "the output is too large to compare: it has more than {MAX_READ_RECORDS} records. Give \
             the program less input; a few dozen records are enough"
        ),
        Some((option, topic)) => format!(
            "without faults, the program wrote nothing to {option} {}; it wrote to {}",
            printable(topic),
            printable(&listed(written_topics(journal)))
        ),
        None => return Ok(()),
    }))
}

fn derive_records(
    template: &Expectation,
    runs: &[(&Observation, &[Entry])],
    first: &Observation,
    journal: &[Entry],
) -> Result<Records, OutputError> {
    let topics: BTreeSet<&String> =
        runs.iter().flat_map(|(run, _)| &run.records).map(|record| &record.topic).collect();
    let (sources, mut records, mut failures) =
        (Sources::of(first, journal), Records::new(), Vec::new());
    for topic in &topics {
        let outputs = runs
            .iter()
            .map(|(run, _)| run.records.iter().filter(|it| it.topic == **topic).collect());
        let is_letters = template.dead_letters.contains(topic);
        match derive_topic(topic, template, &Vec::from_iter(outputs), &sources, topics.len() > 1) {
            Ok(mut groups) => {
                groups.iter_mut().for_each(|it| it.ordered &= !is_letters);
                records.insert((*topic).clone(), groups);
            }
            // Letters often hold a timestamp or a stack trace. They are then only counted.
            Err(_) if is_letters => {}
            Err(OutputError(message)) => failures.push(message),
        }
    }
    if failures.is_empty() {
        return Ok(records);
    }
    failures.truncate(MAX_REPORTED_TOPICS);
    let message = failures.join(".\n\nAlso, ");
    let stable = records.into_keys().filter(|it| !template.dead_letters.contains(it)).collect();
    let hint = suggest_output_topics(journal, &stable);
    Err(OutputError(message + &hint.map_or(String::new(), |hint| format!(". {hint}"))))
}

/// The topics in which every run has every record that its workload acknowledged.
fn acked_topics(
    template: &Expectation,
    runs: &[(&Observation, &[Entry])],
) -> Result<Vec<String>, OutputError> {
    let problem = |id: &Identity, topic: &String| {
        let topics = vec![topic.clone()];
        let one = Expectation { topics, acked: true, ..template.with_identity(topic, id.clone()) };
        runs.iter().find_map(|(run, journal)| {
            one.compare(run, journal).ok()?.violations.into_iter().next()
        })
    };
    let records = || runs.iter().flat_map(|(run, _)| &run.records);
    let written = records().map(|it| &it.topic).filter(|it| !template.dead_letters.contains(it));
    let problems = BTreeSet::from_iter(written)
        .into_iter()
        .map(|topic| (topic, problem(template.identity(topic), topic)));
    let (good, bad): (Vec<_>, Vec<_>) = problems.partition(|(_, problem)| problem.is_none());
    let is_fatal =
        |kind| kind != ViolationKind::Lost || good.is_empty() || !template.topics.is_empty();
    let Some((topic, Some(violation))) =
        bad.iter().find(|it| it.1.as_ref().is_some_and(|it| is_fatal(it.kind)))
    else {
        return Ok(good.into_iter().map(|(topic, _)| topic.clone()).collect());
    };
    let mut alternatives =
        records().filter(|it| it.topic == **topic).take(1).flat_map(Identity::alternatives);
    let remedy = match alternatives.find(|id| problem(id, topic).is_none()) {
        Some(id) => format!("They match with `{}`", id_option(topic, &id, template, false)),
        None => "Append each id as --id selects it, on a line of its own".to_owned(),
    };
    Err(OutputError(format!(
        "even without faults, the output does not match the ids in $HIGHWATER_ACKED: {}. {remedy}",
        printable(&violation.to_string())
    )))
}

fn check_end(run: &Observation, is_check_only: bool) -> Result<(), OutputError> {
    let problem = match (run.end, &run.workload, &run.check) {
        (End::Failed | End::KeptFailing, ..) => "the program exits with an error".to_owned(),
        (_, Some(it), _) if !it.passed => format!("--workload fails{}", last_line(&it.output)),
        _ if !run.open_transactions.is_empty() && !is_check_only => {
            let ids = printable(&listed(&run.open_transactions));
            format!("the program leaves transaction {ids} open")
        }
        (End::Stalled, ..) => "the program stops making progress".to_owned(),
        (.., Some(it)) if !it.passed => format!("--check fails{}", last_line(&it.output)),
        _ => return Ok(()),
    };
    Err(OutputError(format!("{problem} even without faults; repair that first")))
}

/// After a restart, a program that stops early would rightly write records that are not expected.
fn check_input_is_consumed(run: &Observation, journal: &[Entry]) -> Result<(), OutputError> {
    let history = ClientHistory::of(journal);
    let committed =
        history.commits().map(|Commit { partition: (topic, index), offset, .. }| {
            ((topic.as_str(), *index), *offset)
        });
    let committed: BTreeMap<(&str, i32), i64> = committed.collect();
    let consumed = consumed_partitions(journal);
    let input = input_records(journal);
    let is_quoted = |record: &Record| {
        run.records.iter().any(|it| !it.quoted(std::slice::from_ref(record)).is_empty())
    };
    let quotes_input = is_traceable(&input, run) && input.iter().any(is_quoted);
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

fn by_key(
    expectation: &Expectation,
    records: &[&Record],
    with_keys: bool,
) -> Result<ByKey, OutputError> {
    let mut groups = ByKey::new();
    for record in records {
        let key = record.key.as_deref().filter(|_| with_keys).map(label);
        groups.entry(key).or_default().push(expectation.identify(record)?.id);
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

/// The records of each run, which are those of one topic.
fn group(
    expectation: &Expectation,
    outputs: &[Vec<&Record>],
    with_keys: bool,
) -> Result<Vec<ByKey>, OutputError> {
    outputs.iter().map(|records| by_key(expectation, records, with_keys)).collect()
}

/// The option that gives `topic` an identity. It leaves the other topics alone if there are any.
fn id_option(topic: &str, id: &Identity, template: &Expectation, has_others: bool) -> String {
    let is_scoped = has_others || !template.id_by_topic.is_empty() || !template.ignore.is_empty();
    let scope = if is_scoped { format!("{topic}=") } else { String::new() };
    format!("--id {scope}{}", shell_word(&id.to_string()))
}

/// A sentence on how to make runs agree that wrote different records to `topic`.
fn remedy(
    topic: &str,
    template: &Expectation,
    outputs: &[Vec<&Record>],
    has_others: bool,
) -> String {
    let distinct_ids = |expectation: &Expectation| {
        let runs = group(expectation, outputs, false).ok()?;
        disagreement(&runs).is_none().then(|| BTreeSet::from_iter(runs[0].values().flatten()).len())
    };
    let mut unstable = fields::unstable(outputs);
    unstable.retain(|pointer| !template.ignore.contains(pointer));
    let ignoring =
        Expectation { ignore: [&template.ignore[..], &unstable].concat(), ..template.clone() };
    let options = unstable.iter().map(|pointer| format!("--ignore {}", shell_word(pointer)));
    let distinct = distinct_ids(&ignoring).filter(|_| unstable.len() <= MAX_SUGGESTED_FIELDS);
    let ignore = distinct.map(|distinct| {
        let is_unique = distinct == outputs[0].len();
        let caveat = if is_unique {
            ""
        } else {
            ", but some records are then equal, so a duplicate can hide a loss"
        };
        format!("`{}`{caveat}", Vec::from_iter(options).join(" "))
    });
    let alternatives = outputs[0].iter().take(1).flat_map(|record| Identity::alternatives(record));
    let stable = alternatives
        .filter_map(|id| Some((distinct_ids(&template.with_identity(topic, id.clone()))?, id)));
    let best = stable.min_by_key(|(distinct, _)| Reverse(*distinct));
    match (ignore, best.map(|(_, id)| id_option(topic, &id, template, has_others))) {
        (Some(ignore), Some(id)) => format!(
            "They agree with {ignore}. They also agree with `{id}`, which compares nothing else"
        ),
        (Some(ignore), None) => format!("They agree with {ignore}"),
        (None, Some(id)) => format!("They agree with `{id}`"),
        _ if outputs.iter().all(|records| records.len() == outputs[0].len()) => {
            "If records hold timestamps or random data, leave those fields out with `--ignore \
             /json/pointer`, or select a stable part with `--id key`, `--id header:NAME` or `--id \
             /json/pointer`"
                .to_owned()
        }
        _ => "The program must write the same records in every run; if it keeps state outside \
              Kafka, clear that with --reset COMMAND"
            .to_owned(),
    }
}

fn derive_topic(
    topic: &str,
    template: &Expectation,
    outputs: &[Vec<&Record>],
    sources: &Sources,
    has_others: bool,
) -> Result<Vec<KeyRecords>, OutputError> {
    let mut runs = group(template, outputs, true)?;
    if disagreement(&runs).is_some() {
        // The keys may be random, while the ids are not.
        runs = group(template, outputs, false)?;
    }
    if let Some((example, [one, other])) = disagreement(&runs) {
        let (example, remedy) = (shown(example), remedy(topic, template, outputs, has_others));
        return Err(OutputError(format!(
            "the runs without faults disagree: they wrote {} records to {topic}, and {example} \
             appears {} in one and {} in another. {remedy}",
            listed(outputs.iter().map(Vec::len)),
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
            runs.iter().all(|run| run[key] == *ids)
                && records.iter().all(|record| record.partition == records[0].partition)
                && sources.determine_order(records)
        };
        let ordered = key.is_some() && (ids.len() == 1 || is_determined());
        KeyRecords { key: key.clone(), ids: ids.clone(), ordered }
    });
    Ok(groups.collect())
}
