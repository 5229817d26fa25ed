//! The expected output of a program, as a scenario file stores it.

use std::cmp::Ordering;
use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::str::FromStr;

use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

use super::identity::{fingerprint, label};
use super::{Identity, OutputError, Record, fields};
use crate::file::printable;

/// How often a program promises to write each record.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "kebab-case")]
#[non_exhaustive]
pub enum Guarantee {
    /// Duplicates are allowed.
    #[default]
    AtLeastOnce,
    /// A `read_committed` consumer sees no duplicate.
    ExactlyOnce,
}

impl fmt::Display for Guarantee {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(if *self == Self::ExactlyOnce { "exactly-once" } else { "at-least-once" })
    }
}

impl FromStr for Guarantee {
    type Err = OutputError;

    fn from_str(text: &str) -> Result<Self, OutputError> {
        let known = [Self::AtLeastOnce, Self::ExactlyOnce];
        known.into_iter().find(|it| it.to_string() == text).ok_or_else(|| {
            let text = printable(text);
            OutputError(format!("`{text}` is not a guarantee; write at-least-once or exactly-once"))
        })
    }
}

/// The expected records of one key.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
#[non_exhaustive]
pub struct KeyRecords {
    /// The key; omit it for records without one. If a topic lists no key, keys are not compared.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub key: Option<String>,
    /// The id of each record, in order.
    pub ids: Vec<String>,
    /// Whether the first copies must be in this order (default true). It needs a key.
    #[serde(default = "ordered_by_default", skip_serializing_if = "Clone::clone")]
    pub ordered: bool,
}

fn is_zero(number: &usize) -> bool {
    *number == 0
}

fn ordered_by_default() -> bool {
    true
}

impl Default for KeyRecords {
    fn default() -> Self {
        Self { key: None, ids: Vec::new(), ordered: ordered_by_default() }
    }
}

/// The expected records of each topic.
pub type Records = BTreeMap<String, Vec<KeyRecords>>;

/// What all copies of a record have in common. Long and binary parts are shortened with a hash.
#[derive(Clone, Eq, Debug, Default, Serialize, Deserialize)]
#[non_exhaustive]
pub struct RecordId {
    /// The topic.
    pub topic: String,
    /// The key, if there is one and the topic's keys are compared.
    pub key: Option<String>,
    /// The part that the [`Identity`] selects.
    pub id: String,
}

impl RecordId {
    fn fingerprints(&self) -> (&str, Option<&str>, &str) {
        (&self.topic, self.key.as_deref().map(fingerprint), fingerprint(&self.id))
    }
}

impl Ord for RecordId {
    fn cmp(&self, other: &Self) -> Ordering {
        self.fingerprints().cmp(&other.fingerprints())
    }
}

impl PartialOrd for RecordId {
    fn partial_cmp(&self, other: &Self) -> Option<Ordering> {
        Some(self.cmp(other))
    }
}

impl PartialEq for RecordId {
    fn eq(&self, other: &Self) -> bool {
        self.fingerprints() == other.fingerprints()
    }
}

/// What a program must write, whatever fails.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
#[serde(default)]
#[non_exhaustive]
pub struct Expectation {
    /// Whether duplicates are allowed.
    pub guarantee: Guarantee,
    /// What identifies a record.
    pub id: Identity,
    /// What identifies a record in these topics instead.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub id_by_topic: BTreeMap<String, Identity>,
    /// The JSON pointers of the fields that are left out where whole values are compared.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub ignore: Vec<String>,
    /// The output of a run without faults. Other topics are not compared.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub records: Records,
    /// The output topics, if they were selected.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub topics: Vec<String>,
    /// The topics in which a record is not lost. They may have more than the expected records.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub dead_letters: Vec<String>,
    /// The number of dead letters that a run without faults writes, and that `records` lacks.
    #[serde(skip_serializing_if = "is_zero")]
    pub unlisted_letters: usize,
    /// Whether exactly the ids that the workload acknowledges are expected. Others may be there too.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub acked: bool,
    /// Whether the user's check alone decides.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub check_only: bool,
    /// The failed requests that runs without faults have too, such as `ApiVersions got no response`.
    #[serde(skip_serializing_if = "BTreeSet::is_empty")]
    pub usual_errors: BTreeSet<String>,
    /// For each service, the checks behind warnings that runs without faults fail too.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub usual_warnings: BTreeMap<String, BTreeSet<String>>,
    /// The topics with records that runs without faults do not read.
    #[serde(skip_serializing_if = "BTreeSet::is_empty")]
    pub unread_topics: BTreeSet<String>,
}

impl Expectation {
    pub(crate) fn identity(&self, topic: &str) -> &Identity {
        self.id_by_topic.get(topic).unwrap_or(&self.id)
    }

    /// The same with another identity for one topic.
    pub(super) fn with_identity(&self, topic: &str, identity: Identity) -> Self {
        let mut changed = self.clone();
        changed.id_by_topic.insert(topic.to_owned(), identity);
        changed
    }

    /// The id of `value` in a topic whose values are compared without some fields.
    fn reduced(&self, topic: &str, value: &[u8]) -> Option<String> {
        let applies = !self.ignore.is_empty() && *self.identity(topic) == Identity::Value;
        applies.then(|| fields::without(value, &self.ignore))?.map(|json| label(json.as_bytes()))
    }

    /// The id that a record would have in `topic`.
    pub(crate) fn id_in(&self, topic: &str, record: &Record) -> Result<String, OutputError> {
        let whole = record.value.as_deref().filter(|_| record.shortened.is_none());
        let reduced = whole.and_then(|value| self.reduced(topic, value));
        reduced.map_or_else(|| self.identity(topic).of(record), Ok)
    }

    pub(crate) fn id_of(&self, record: &Record) -> Result<String, OutputError> {
        self.id_in(&record.topic, record)
    }

    /// Returns what identifies a record. Fails if it lacks the id field.
    pub fn identify(&self, record: &Record) -> Result<RecordId, OutputError> {
        let mut groups = self.records.get(&record.topic).into_iter().flatten();
        let compares_keys = groups.any(|group| group.key.is_some());
        let key = record.key.as_deref().filter(|_| compares_keys).map(label);
        let id = match self.id_of(record) {
            // What cannot be processed may well lack the field.
            Err(_) if self.dead_letters.contains(&record.topic) => Identity::Value.of(record)?,
            id => id?,
        };
        Ok(RecordId { topic: record.topic.clone(), key, id })
    }

    /// The topics that are compared, other than dead letters. It is empty if any may be.
    pub(crate) fn checked_topics(&self) -> BTreeSet<String> {
        let named = self.records.keys().chain(&self.topics);
        named.filter(|it| !self.dead_letters.contains(it)).cloned().collect()
    }

    /// The dead-letter topics whose letters are counted instead of compared.
    pub(crate) fn counted_topics(&self) -> impl Iterator<Item = &String> {
        let is_counted =
            |it: &&String| self.unlisted_letters > 0 && !self.records.contains_key(*it);
        self.dead_letters.iter().filter(is_counted)
    }

    /// What is expected after a workload has acknowledged these ids. Unless topics are named, they
    /// belong in those that have one of them in `output`, or else in all.
    pub(crate) fn promising(&self, acked: &[String], output: &[Record]) -> Self {
        if self.check_only || (acked.is_empty() && !self.acked) {
            return self.clone();
        }
        let ids: BTreeSet<String> = acked.iter().map(|id| label(id.as_bytes())).collect();
        let output = || output.iter().filter(|it| !self.dead_letters.contains(&it.topic));
        let matching = output().filter(|it| self.id_of(it).is_ok_and(|id| ids.contains(&id)));
        let topics = |records: &mut dyn Iterator<Item = &Record>| {
            records.map(|it| it.topic.clone()).collect()
        };
        let choices: [BTreeSet<String>; 3] =
            [self.checked_topics(), topics(&mut { matching }), topics(&mut output())];
        let group = KeyRecords { key: None, ids: Vec::from_iter(ids.clone()), ordered: false };
        let topics = choices.into_iter().find(|it| !it.is_empty()).unwrap_or_default();
        let records = topics.into_iter().map(|topic| (topic, vec![group.clone()])).collect();
        Self { records, acked: true, ..self.clone() }
    }

    /// Whether `records` include every expected one.
    pub fn is_complete(&self, records: &[Record]) -> bool {
        self.found(records) == self.copies().values().sum::<usize>()
            && super::letters::missing_unlisted(self, records).is_none()
    }

    /// The number of expected records among `records`.
    pub(crate) fn found(&self, records: &[Record]) -> usize {
        let mut missing = self.copies();
        let ids = records.iter().filter_map(|record| self.identify(record).ok());
        ids.filter(|id| {
            missing
                .get_mut(id)
                .is_some_and(|left| std::mem::replace(left, left.saturating_sub(1)) > 0)
        })
        .count()
    }

    /// Returns the records of each key in order, with whether that order is checked.
    pub fn sequences(&self) -> impl Iterator<Item = (Vec<RecordId>, bool)> {
        let groups =
            self.records.iter().flat_map(|(topic, all)| all.iter().map(move |it| (topic, it)));
        groups.map(|(topic, group)| {
            let key = group.key.as_ref().map(|key| label(key.as_bytes()));
            let record = |id: &String| RecordId {
                topic: topic.clone(),
                key: key.clone(),
                id: self.reduced(topic, id.as_bytes()).unwrap_or_else(|| label(id.as_bytes())),
            };
            (group.ids.iter().map(record).collect(), group.ordered && key.is_some())
        })
    }

    /// How often each record is expected.
    pub(super) fn copies(&self) -> BTreeMap<RecordId, usize> {
        let mut copies = BTreeMap::new();
        for id in self.sequences().flat_map(|(ids, _)| ids) {
            *copies.entry(id).or_default() += 1;
        }
        copies
    }
}
