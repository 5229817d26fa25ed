//! Finds the input record behind each expected record, and names offsets in sentences.
//!
//! A way to match them counts only if it works for every record of a topic, so that a chance
//! resemblance does not put a wrong offset into an explanation. In a pipeline, the source is in the
//! last topic that the record reached.

use std::collections::{BTreeMap, BTreeSet};

use scenarios::internal::{fingerprint, id_in};
use scenarios::output::{Comparison, Record, RecordId, ViolationKind, input_records, listed};
use testkit::model::internal::Part;
use testkit::model::journal::Entry;

use super::stage::Flow;

/// Beyond this many pairs of records, no value is searched for in another.
const MAX_PAIRS: usize = 250_000;

/// The position of an input record.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Source {
    pub(super) topic: String,
    pub(super) partition: i32,
    pub(super) offset: i64,
}

impl Source {
    pub(super) fn is_in(&self, part: Part<'_>) -> bool {
        part.partition.topic == self.topic && part.partition.partition == self.partition
    }
}

/// An expected record, with its position among the `of` ordered records of its key.
struct Expected {
    record: RecordId,
    rank: Option<(usize, usize)>,
}

/// Where the expected records come from.
#[derive(Default)]
pub(super) struct Sources {
    pub(super) of: BTreeMap<RecordId, Source>,
    /// The pairs of an output topic and an earlier stage's topic whose records could be matched.
    pub(super) traced: BTreeSet<(String, String)>,
    /// The pairs of a record and an earlier stage's topic that has it more than once.
    pub(super) repeated: BTreeSet<(RecordId, String)>,
}

pub(super) fn trace(comparison: &Comparison, journal: &[Entry], flow: &Flow) -> Sources {
    let (expectation, input) = (&comparison.expectation, input_records(journal));
    let mut topics: BTreeMap<String, Vec<Expected>> = BTreeMap::new();
    for (records, is_ordered) in expectation.sequences() {
        let of = records.len();
        for (index, record) in records.into_iter().enumerate() {
            let rank = is_ordered.then_some((index, of));
            topics.entry(record.topic.clone()).or_default().push(Expected { record, rank });
        }
    }
    let violations = comparison.violations.iter().filter(|it| it.kind != ViolationKind::Reordered);
    let missing = Vec::from_iter(
        violations.flat_map(|it| &it.records).filter(|it| it.found.len() < it.expected),
    );
    let mut sources = Sources::default();
    for (topic, expected) in &topics {
        let ways = |input: &[Record]| {
            let ids = Vec::from_iter(input.iter().map(|it| id_in(expectation, topic, it)));
            [Way::SameId, Way::QuotedValue, Way::RankInKey]
                .map(|way| way.matches(expected, input, &ids))
        };
        let mut add = |input: &[Record], pairs: &[(&RecordId, usize)]| {
            for &(record, index) in pairs {
                let Record { topic, partition, offset, .. } = input[index].clone();
                sources.of.entry(record.clone()).or_insert(Source { topic, partition, offset });
            }
        };
        let present = expected
            .len()
            .saturating_sub(missing.iter().filter(|it| it.record.topic == *topic).count());
        for earlier in flow.upstream(topic) {
            let (log, copies) = flow.log(earlier);
            let best = ways(&log).into_iter().rev().max_by_key(Vec::len).unwrap_or_default();
            if best.len() >= present.max(1) {
                add(&log, &best);
                sources.traced.insert((topic.clone(), earlier.clone()));
                sources.repeated.extend(
                    best.iter()
                        .filter(|it| copies[it.1] > 1)
                        .map(|it| (it.0.clone(), earlier.clone())),
                );
            } else {
                break;
            }
        }
        // The input says nothing about a stage that reads a topic which could not be matched.
        if flow
            .upstream(topic)
            .into_iter()
            .all(|it| sources.traced.contains(&(topic.clone(), it.clone())))
        {
            add(
                &input,
                &ways(&input).into_iter().find(|it| it.len() == expected.len()).unwrap_or_default(),
            );
        }
    }
    sources
}

/// How an output record can resemble its input.
#[derive(Clone, Copy)]
enum Way {
    SameId,
    QuotedValue,
    /// A key has as many output records as input records.
    RankInKey,
}

impl Way {
    /// The index in `input` of each record that resembles exactly one. `ids` are those of `input`.
    fn matches<'a>(
        self,
        expected: &'a [Expected],
        input: &[Record],
        ids: &[Option<String>],
    ) -> Vec<(&'a RecordId, usize)> {
        let mut index: BTreeMap<Option<&[u8]>, Vec<usize>> = BTreeMap::new();
        for (position, (record, id)) in input.iter().zip(ids).enumerate() {
            let name = if matches!(self, Self::SameId) {
                id.as_deref().map(|id| fingerprint(id).as_bytes())
            } else {
                record.key.as_deref()
            };
            index.entry(name).or_default().push(position);
        }
        let only = |Expected { record, rank }: &Expected| match self {
            Self::SameId => index
                .get(&Some(fingerprint(&record.id).as_bytes()))
                .filter(|it| it.len() == 1)
                .map(|it| it[0]),
            Self::QuotedValue if expected.len() * input.len() > MAX_PAIRS => None,
            Self::QuotedValue => {
                let mut output = Record::default();
                output.value = Some(record.id.clone().into_bytes());
                let [one] = output.quoted(input)[..] else { return None };
                input.iter().position(|it| std::ptr::eq(it, one))
            }
            Self::RankInKey => {
                let (same, (at, of)) =
                    index.get(&record.key.as_ref().map(String::as_bytes)).zip(*rank)?;
                (same.len() == of).then(|| same[at])
            }
        };
        // A record that is expected twice has no single source.
        let pairs =
            BTreeMap::from_iter(expected.iter().filter_map(|it| Some((&it.record, only(it)?))));
        pairs.into_iter().collect()
    }
}

/// Formats offsets as `offset 2`, `offsets 2 and 5` or `offsets 2 to 9`.
pub(super) fn offsets(offsets: impl IntoIterator<Item = i64>) -> String {
    let sorted = Vec::from_iter(offsets.into_iter().collect::<BTreeSet<_>>());
    match sorted[..] {
        [one] => format!("offset {one}"),
        [first, _, .., last] if sorted.iter().copied().eq(first..=last) => {
            format!("offsets {first} to {last}")
        }
        _ => format!("offsets {}", listed(sorted)),
    }
}
