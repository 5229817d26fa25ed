//! Decides whether the input determines the order of a key's records. Kafka orders records only
//! within a partition, so runs that agree on the order of records from several may do so by luck.

use std::collections::{BTreeMap, BTreeSet};

use testkit::model::journal::Entry;

use super::observation::{consumed_partitions, is_internal, uses_share_group, written_batches};
use super::{Observation, Record, input_records};

/// Beyond this many pairs of records, no input is searched for in the output.
const MAX_TRACED_PAIRS: usize = 250_000;

pub(super) fn is_traceable(input: &[Record], run: &Observation) -> bool {
    input.len() * run.records.len() <= MAX_TRACED_PAIRS
}

/// The topics and partitions in which each key occurs.
type KeyPartitions = BTreeMap<Option<Vec<u8>>, BTreeSet<(String, i32)>>;

fn key_partitions(records: impl Iterator<Item = Record>) -> KeyPartitions {
    let mut partitions = KeyPartitions::new();
    for Record { key, topic, partition, .. } in records {
        partitions.entry(key).or_default().insert((topic, partition));
    }
    partitions
}

/// Traces output to the input.
pub(super) struct Sources {
    /// Whether the input arrives in any order: from a share group, or from a workload's requests.
    is_unordered: bool,
    reads_one_partition: bool,
    searches_values: bool,
    input: Vec<Record>,
    input_keys: KeyPartitions,
    /// The topics between two stages, if a stage reads several of their partitions.
    intermediate: BTreeSet<String>,
    intermediate_keys: KeyPartitions,
}

impl Sources {
    pub(super) fn of(run: &Observation, journal: &[Entry]) -> Self {
        let (input, consumed) = (input_records(journal), consumed_partitions(journal));
        let is_spread = |topic: &str| consumed.iter().filter(|it| it.0 == topic).nth(1).is_some();
        let batches = || {
            written_batches(journal).filter(|it| !is_internal(&it.topic) && is_spread(&it.topic))
        };
        Self {
            is_unordered: uses_share_group(journal) || (run.workload.is_some() && input.is_empty()),
            reads_one_partition: consumed.len() <= 1,
            searches_values: is_traceable(&input, run),
            input_keys: key_partitions(input.iter().cloned()),
            intermediate: batches().map(|it| it.topic.clone()).collect(),
            intermediate_keys: key_partitions(batches().flat_map(Record::of_batch)),
            input,
        }
    }

    /// Whether `records`, which have one key, all come from one partition at each stage.
    pub(super) fn determine_order(&self, records: &[&Record]) -> bool {
        let key = &records[0].key;
        let stages = self.intermediate_keys.get(key);
        let is_kept_together = self
            .intermediate
            .iter()
            .all(|topic| stages.into_iter().flatten().filter(|it| it.0 == *topic).count() == 1);
        if self.is_unordered || !is_kept_together || self.reads_one_partition {
            return !self.is_unordered && is_kept_together;
        }
        let searched = if self.searches_values { &self.input[..] } else { &[] };
        let quoted: Vec<Vec<&Record>> = records.iter().map(|it| it.quoted(searched)).collect();
        if quoted.iter().any(Vec::is_empty) {
            return self.input_keys.get(key).is_some_and(|it| it.len() == 1);
        }
        quoted.concat().iter().map(|it| (&it.topic, it.partition)).collect::<BTreeSet<_>>().len()
            == 1
    }
}
