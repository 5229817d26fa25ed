//! Compares the output of one run with the expectation.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;

use serde::{Deserialize, Serialize};
use testkit::harness::ErrorCode;
use testkit::model::internal::{
    ApiKey, Call, ClientHistory, TransactionState, deliveries, program_calls,
};
use testkit::model::journal::{self, Data, Entry, Partition, ProgramChange};

use super::observation::{uses_share_group, written_batches};
use super::text::{count, listed};
use super::{
    Difference, End, Expectation, Guarantee, Identity, MAX_READ_RECORDS, Observation, OutputError,
    Record, RecordId, Violation, ViolationKind, is_fatal_produce_error, letters,
};
use crate::file::printable;

/// The partition and offset of each copy of each record.
type Copies = BTreeMap<RecordId, Vec<(i32, i64)>>;

/// The verdict on a run. It is displayed as one line, which says what was compared.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
#[serde(default)]
#[non_exhaustive]
pub struct Comparison {
    /// What the run was compared with.
    pub expectation: Expectation,
    /// How the run ended.
    pub end: End,
    /// The number of expected records.
    pub expected: usize,
    /// The number of records that were read.
    pub read: usize,
    /// The number of ids that have too few records, including those that are excused.
    pub missing: usize,
    /// Whether there are more than were read.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub is_truncated: bool,
    /// What is wrong, gravest first, with at most one of each kind. The run passed if it is empty.
    pub violations: Vec<Violation>,
    /// What the verdict does not cover, in phrases.
    pub not_checked: Vec<String>,
}

impl Comparison {
    fn add(&mut self, kind: ViolationKind, records: Vec<Difference>, detail: &str) {
        if !records.is_empty() || !detail.is_empty() {
            self.violations.push(Violation { kind, records, detail: detail.trim().to_owned() });
        }
    }

    /// Decides what missing records and a failed check mean, given how the run ended.
    fn add_shortfall(
        &mut self,
        missing: Vec<Difference>,
        observation: &Observation,
        is_acknowledged: impl Fn(&Difference) -> bool,
    ) {
        let failed_check = observation.check.as_ref().filter(|check| !check.passed);
        let check = failed_check.map(|check| check.output.trim().to_owned());
        let (kind, detail) = match observation.end {
            // An open transaction hides the records behind it, so they need not be lost.
            _ if !observation.open_transactions.is_empty() && !self.expectation.check_only => {
                (ViolationKind::OpenTransaction, observation.open_transactions.join(", "))
            }
            _ if missing.is_empty() && check.is_none() => return,
            End::Finished => {
                self.add(ViolationKind::Lost, missing, "");
                let kind = ViolationKind::CheckFailed;
                let failed = check.map(|detail| Violation { kind, records: Vec::new(), detail });
                return self.violations.extend(failed);
            }
            End::Failed => {
                let (lost, excused): (Vec<_>, Vec<_>) =
                    missing.into_iter().partition(is_acknowledged);
                let what = match excused.is_empty() {
                    true => check.map(|_| "the failed check"),
                    false => Some("missing records that were never acknowledged"),
                };
                self.not_checked.extend(
                    what.map(|what| format!("{what}, since the program reported a failure")),
                );
                return self.add(ViolationKind::Lost, lost, "");
            }
            End::Stalled | End::KeptFailing => {
                (ViolationKind::NoProgress, check.unwrap_or_default())
            }
        };
        self.violations.push(Violation { kind, records: missing, detail });
    }

    /// The verdict as one line; see [`Violation::describe`].
    pub fn describe(&self, quotes_records: bool) -> String {
        let violations = self.violations.iter();
        let wrong = String::from_iter(violations.map(|one| one.describe(quotes_records) + "; "));
        let part =
            if self.is_truncated { format!("{} of more than ", self.read) } else { String::new() };
        let standard = if self.expectation.check_only {
            "on which only the check decides".to_owned()
        } else if self.expectation.records.is_empty() {
            "with no expected records to compare".to_owned()
        } else {
            let acked = if self.expectation.acked { " acknowledged" } else { "" };
            format!("expected {}{acked} ({})", self.expected, self.expectation.guarantee)
        };
        format!("{wrong}read {part}{}, {standard}", count(self.read, "record"))
    }
}

impl fmt::Display for Comparison {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.describe(true))
    }
}

impl Expectation {
    /// Gives the verdict on a run. Fails if a record of an expected topic lacks the id field.
    pub fn compare(
        &self,
        observation: &Observation,
        journal: &[Entry],
    ) -> Result<Comparison, OutputError> {
        self.promising(&observation.acked, &observation.records)
            .compare_records(observation, journal)
    }

    fn compare_records(
        &self,
        observation: &Observation,
        journal: &[Entry],
    ) -> Result<Comparison, OutputError> {
        let expected = self.copies();
        let mut found: Copies = expected.keys().map(|id| (id.clone(), Vec::new())).collect();
        for record in observation.records.iter().filter(|it| self.records.contains_key(&it.topic)) {
            let is_open = self.acked || self.dead_letters.contains(&record.topic);
            match self.identify(record) {
                Ok(id) if is_open && !expected.contains_key(&id) => {}
                Err(_) if is_open => {}
                id => found.entry(id?).or_default().push((record.partition, record.offset)),
            }
        }
        let select = |is_wrong: fn(usize, usize) -> bool| -> Vec<Difference> {
            let wrong = found.iter().filter_map(|(id, found)| {
                let expected = expected.get(id).copied().unwrap_or(0);
                let difference =
                    || Difference { record: id.clone(), expected, found: found.clone() };
                is_wrong(expected, found.len()).then(difference)
            });
            let mut wrong = Vec::from_iter(wrong);
            // Ids with a hash are kept in the order of that.
            wrong.sort_by_cached_key(|it| {
                let RecordId { topic, key, id } = it.record.clone();
                (topic, key, id)
            });
            wrong
        };
        let mut comparison = Comparison {
            expectation: self.clone(),
            end: observation.end,
            expected: expected.values().sum(),
            read: observation.records.len(),
            missing: 0,
            is_truncated: observation.is_truncated,
            violations: Vec::new(),
            not_checked: self.blind_spots(observation, journal),
        };

        let mut missing = select(|expected, found| found < expected);
        if observation.is_truncated {
            missing.clear();
            comparison.not_checked.push(format!("loss, and all after {MAX_READ_RECORDS} records"));
        }
        comparison.missing = missing.len();
        let failed_workload = observation.workload.as_ref().filter(|it| !it.passed);
        let has_excuse =
            !self.acked && (observation.end == End::Failed || failed_workload.is_some());
        let batches =
            if has_excuse && !missing.is_empty() { durable_batches(journal) } else { Vec::new() };
        let mut acknowledged = Copies::new();
        for record in batches.iter().flat_map(|batch| Record::of_batch(batch)) {
            let id = self.identify(&record).unwrap_or_default();
            acknowledged.entry(id).or_default().push((record.partition, record.offset));
        }
        let excuses_none = !has_excuse || self.lacks_unidentified(&batches, observation)?;
        let is_acknowledged = |missing: &Difference| {
            let mut locations = acknowledged.get(&missing.record).into_iter().flatten();
            excuses_none || locations.any(|location| !missing.found.contains(location))
        };
        if let Some(failed) = failed_workload {
            let (kind, detail) = (ViolationKind::WorkloadFailed, failed.output.trim().to_owned());
            comparison.violations.push(Violation { kind, records: Vec::new(), detail });
            // It may have ended before it sent them.
            missing.retain(is_acknowledged);
        }
        let diverted = letters::remove_diverted(self, &mut missing, observation, journal);
        if diverted > 0 {
            let records = count(diverted, "missing record");
            comparison
                .not_checked
                .push(format!("{records} that the program wrote to another topic"));
        }
        if !observation.is_truncated && comparison.violations.is_empty() {
            missing.extend(letters::missing_unlisted(self, &observation.records));
        }
        comparison.add_shortfall(missing, observation, is_acknowledged);
        if self.guarantee == Guarantee::ExactlyOnce {
            let mut duplicated = select(|expected, found| expected > 0 && found > expected);
            duplicated.retain(|it| !self.dead_letters.contains(&it.record.topic));
            comparison.add(ViolationKind::Duplicated, duplicated, "");
        }
        let mut delivered = deliveries(program_calls(journal)).map(|part| &part.partition.topic);
        match delivered.find(|topic| self.unread_topics.contains(*topic)) {
            Some(topic) => comparison
                .not_checked
                .push(format!("unexpected records, since no run without faults reads {topic}")),
            None => comparison.add(ViolationKind::Unexpected, select(|copies, _| copies == 0), ""),
        }
        let unordered = uses_share_group(journal).then(|| "a share group keeps none".to_owned());
        let has_order = self.sequences().any(|(ids, is_ordered)| is_ordered && ids.len() > 1);
        match unordered.filter(|_| has_order).or_else(|| reported_failure(observation, journal)) {
            None => self.compare_order(&expected, &found, &mut comparison),
            Some(reason) => comparison.not_checked.push(format!("order, since {reason}")),
        }
        comparison.violations.sort_by_key(|violation| violation.kind);
        Ok(comparison)
    }

    /// Whether a record of `batches` that is too large for the journal is not at its offset. It may then
    /// be any of the missing ones.
    fn lacks_unidentified(
        &self,
        batches: &[&Partition],
        run: &Observation,
    ) -> Result<bool, OutputError> {
        let mut written = BTreeMap::<_, Vec<Option<&journal::Record>>>::new();
        for batch in batches.iter().filter(|batch| self.records.contains_key(&batch.topic)) {
            for (index, offset) in (0..batch.record_count).zip(batch.offset.unwrap_or(0)..) {
                let location = (&batch.topic, batch.partition, offset);
                written.entry(location).or_default().push(batch.records.get(index));
            }
        }
        let is_whole = |record: &journal::Record| record.value.as_ref().is_none_or(Data::is_whole);
        written.retain(|_, records| !records.iter().all(|record| record.is_some_and(is_whole)));
        let present =
            BTreeSet::from_iter(run.records.iter().map(|it| (&it.topic, it.partition, it.offset)));
        let is_lost = written.iter().any(|(location, records)| {
            !present.contains(location) || records.iter().any(|record| *record != records[0])
        });
        if !is_lost && written.values().any(|records| records.len() > 1) {
            return Err(OutputError(
                "one offset was acknowledged twice, for records that are too large to show whether \
                 they differ; use values of at most 16 KiB"
                    .into(),
            ));
        }
        Ok(is_lost)
    }

    /// Adds one inverted pair for each key, and says which records have no order to compare.
    fn compare_order(
        &self,
        expected: &BTreeMap<RecordId, usize>,
        found: &Copies,
        comparison: &mut Comparison,
    ) {
        let (mut pairs, mut skipped) = (Vec::new(), BTreeSet::new());
        for (ids, _) in self.sequences().filter(|(_, is_ordered)| *is_ordered) {
            if ids.iter().any(|id| (2..ids.len()).contains(&expected[id])) {
                skipped.insert("whose ids are not unique");
            }
            let present: Vec<Difference> = ids
                .into_iter()
                .filter(|id| expected[id] == 1 && !found[id].is_empty())
                .map(|record| Difference { found: found[&record].clone(), record, expected: 1 })
                .collect();
            let partitions: BTreeSet<i32> =
                present.iter().flat_map(|it| &it.found).map(|(partition, _)| *partition).collect();
            if partitions.len() > 1 && present.len() > 1 {
                skipped.insert("that the program spread over several partitions");
                continue;
            }
            let inverted = present.windows(2).find(|pair| pair[1].found[0] < pair[0].found[0]);
            pairs.extend(inverted.into_iter().flatten().cloned());
        }
        comparison.add(ViolationKind::Reordered, pairs, "");
        comparison
            .not_checked
            .extend(skipped.iter().map(|it| format!("the order of records {it}")));
    }

    /// What no run with this expectation and this journal can show.
    pub(super) fn blind_spots(&self, observation: &Observation, journal: &[Entry]) -> Vec<String> {
        let mut phrases = Vec::new();
        if self.check_only {
            return vec!["anything that --check does not look at".to_owned()];
        }
        if self.acked {
            phrases.push(match observation.acked.len() {
                0 => "loss, since the workload acknowledged no record".to_owned(),
                _ if self.records.is_empty() => {
                    "the acknowledged ids, which are in no topic".to_owned()
                }
                _ => "order, and the records that the workload did not acknowledge".to_owned(),
            });
        }
        for topic in self.records.keys() {
            let phrase = match self.identity(topic) {
                Identity::Value if self.ignore.is_empty() => continue,
                Identity::Value => {
                    format!("the ignored fields ({})", printable(&self.ignore.join(", ")))
                }
                id if self.id_by_topic.is_empty() => {
                    format!("wrong values, since only the ids ({id}) were compared")
                }
                id => format!("wrong values in {topic}, since only the ids ({id}) were compared"),
            };
            phrases.extend((!phrases.contains(&phrase)).then_some(phrase));
        }
        if self.guarantee == Guarantee::AtLeastOnce && !self.records.is_empty() {
            phrases.push("duplicates, which at-least-once allows".to_owned());
        }
        for (topic, groups) in self.records.iter().filter(|_| !self.acked) {
            let unordered = groups.iter().filter(|it| it.ids.len() > 1 && !it.ordered);
            let keys = unordered.filter(|it| it.key.is_some()).count();
            let has_key = |record: &Record| record.topic == *topic && record.key.is_some();
            if groups.iter().all(|it| it.key.is_none()) && observation.records.iter().any(has_key) {
                phrases.push(format!(
                    "the keys and the order of the records in {topic}, whose keys vary"
                ));
            } else if groups.iter().any(|it| it.key.is_none()) {
                phrases.push(format!("the order of the records without a key in {topic}"));
            }
            if keys > 0 {
                let keys = count(keys, "key");
                phrases.push(format!(
                    "the order of {keys} in {topic}, which the input does not determine"
                ));
            }
        }
        let written = written_batches(journal).map(|batch| &batch.topic);
        let mut others: BTreeSet<_> =
            written.filter(|it| !self.records.contains_key(*it)).collect();
        for topic in self.counted_topics().filter(|it| others.remove(it)) {
            phrases.push(format!(
                "the letters in {topic}, which differ between runs, except for their number"
            ));
        }
        if !others.is_empty() {
            phrases.push(format!("what the program wrote to {}", listed(others)));
        }
        if observation.check.is_none() {
            phrases.push("effects outside Kafka, which need --check".to_owned());
        }
        phrases
    }
}

/// The batches that brokers have acknowledged to the program. Those of a transaction count once it has
/// committed.
fn durable_batches(journal: &[Entry]) -> Vec<&Partition> {
    let history = ClientHistory::of(journal);
    let is_durable = |call: &Call<'_>| {
        call.api == ApiKey::Produce
            && history.transaction(*call).is_none_or(|it| it.state == TransactionState::Committed)
    };
    let batches = program_calls(journal).filter(is_durable).flat_map(Call::parts);
    batches.filter(|batch| batch.is_acknowledged()).map(|batch| batch.partition).collect()
}

/// Returns why later records may rightly have overtaken one that failed.
fn reported_failure(observation: &Observation, journal: &[Entry]) -> Option<String> {
    let history = ClientHistory::of(journal);
    let has_failed = history
        .interruptions()
        .any(|it| matches!(it.change, ProgramChange::Exited { status: Some(_) }));
    if has_failed || observation.end == End::Failed {
        return Some("the program reported a failure".to_owned());
    }
    // Some clients retry a corrupt batch, and others fail it.
    let mut given_up = history.failed_batches().filter_map(|failed| failed.error);
    let corrupt = given_up.find(|error| *error == ErrorCode::CorruptMessage);
    let produces = program_calls(journal).filter(|call| call.api == ApiKey::Produce);
    let mut errors = produces.flat_map(|call| &call.request.errors).map(String::as_str);
    let error = errors.find(|error| is_fatal_produce_error(error));
    Some(format!("a Produce failed with {}", error.or(corrupt.map(ErrorCode::kafka_name))?))
}
