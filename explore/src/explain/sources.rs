//! Finds the input record behind each expected record, and names records in sentences.
//!
//! A way to match them counts only if it works for every record of a topic, so that a chance
//! resemblance does not put a wrong offset into an explanation.

use std::collections::{BTreeMap, BTreeSet};

use scenarios::output::{Expectation, Record, RecordId, input_records, listed};
use testkit::model::internal::Part;
use testkit::model::journal::Entry;

/// Beyond this many pairs of records, nothing is traced.
const MAX_PAIRS: usize = 250_000;
const MAX_NAME_CHARS: usize = 48;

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

pub(super) fn trace(expectation: &Expectation, journal: &[Entry]) -> BTreeMap<RecordId, Source> {
    let input = input_records(journal);
    let mut topics: BTreeMap<String, Vec<Expected>> = BTreeMap::new();
    for (records, is_ordered) in expectation.sequences() {
        let of = records.len();
        for (index, record) in records.into_iter().enumerate() {
            let rank = is_ordered.then_some((index, of));
            topics.entry(record.topic.clone()).or_default().push(Expected { record, rank });
        }
    }
    let ids: Vec<Option<String>> = input.iter().map(|it| expectation.id.of(it).ok()).collect();
    let has_key =
        |it: &Record, key: &Option<String>| it.key.as_deref() == key.as_ref().map(String::as_bytes);
    let candidates = |way: Way, Expected { record, rank }: &Expected| -> Vec<&Record> {
        match way {
            Way::SameId => {
                let same = input.iter().zip(&ids).filter(|(_, id)| id.as_ref() == Some(&record.id));
                same.map(|(it, _)| it).collect()
            }
            Way::QuotedValue => {
                let mut output = Record::default();
                output.value = Some(record.id.clone().into_bytes());
                output.quoted(&input)
            }
            Way::RankInKey => {
                let same: Vec<&Record> =
                    input.iter().filter(|it| has_key(it, &record.key)).collect();
                rank.filter(|(_, of)| *of == same.len())
                    .map(|(at, _)| same[at])
                    .into_iter()
                    .collect()
            }
        }
    };
    let mut sources = BTreeMap::new();
    for expected in topics.values().filter(|it| it.len() * input.len() <= MAX_PAIRS) {
        let traced = [Way::SameId, Way::QuotedValue, Way::RankInKey].into_iter().find_map(|way| {
            let pairs = expected.iter().map(|it| {
                let [one] = candidates(way, it)[..] else { return None };
                let source = Source {
                    topic: one.topic.clone(),
                    partition: one.partition,
                    offset: one.offset,
                };
                Some((it.record.clone(), source))
            });
            pairs.collect::<Option<BTreeMap<_, _>>>().filter(|it| it.len() == expected.len())
        });
        sources.extend(traced.into_iter().flatten());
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

/// A record's id, shortened and in backquotes.
pub(super) fn name(record: &RecordId) -> String {
    let shown: String = record.id.chars().take(MAX_NAME_CHARS).collect();
    format!("`{shown}{}`", if shown.len() < record.id.len() { "..." } else { "" })
}
