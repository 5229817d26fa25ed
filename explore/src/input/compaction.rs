//! Leaves the gaps and empty batches of compaction in an input topic, and keeps all its records.
//!
//! Kafka accepts no batch with gaps, so the log cleaner has to make them. It removes hidden records
//! that have the key of a later one of the input. No later segment is rolled, so it removes no more.

use std::collections::{BTreeMap, BTreeSet};

use scenarios::internal::STORED_INPUT;
use serde_json::{Value, json};
use testkit::model::Action;
use testkit::model::action::{NewRecord, Payload, Produce, Text};

use super::waves::{length, slice};
use super::{HIDDEN, Input};

/// The number of a partition's first records that the cleaner sees, or that roll its segment.
const RECORDS: usize = 4;
const SEGMENT_MS: u64 = 100;
/// The offset of the last hidden record.
const LAST_HIDDEN: i64 = 5;

/// Whether the cleaner would keep the first records of a batch, and some input is left after them.
fn is_fitting(batch: &Produce) -> bool {
    let first = batch.records.iter().take(RECORDS).filter(|record| record.value.is_some());
    let keys = BTreeSet::from_iter(first.filter_map(|record| Some(&record.key.as_ref()?.0)));
    keys.len() == RECORDS && length(batch) > 2 * RECORDS
}

impl Input {
    fn all_batches(&self) -> Vec<Produce> {
        self.draft.script.iter().filter_map(|step| self.batches(step)).flatten().collect()
    }

    pub(super) fn can_compact(&self, topic: &str) -> bool {
        let mut batches = self.all_batches();
        batches.retain(|batch| batch.topic == topic);
        let first = BTreeMap::from_iter(batches.iter().rev().map(|batch| (batch.partition, batch)));
        // A compacted topic rejects a record without a key, and timestamps decide when it rolls.
        let is_keyed = |batch: &Produce| {
            batch.values.is_empty() && batch.records.iter().all(|record| record.key.is_some())
        };
        batches.iter().all(|batch| is_keyed(batch) && batch.timestamp.is_none())
            && first.into_values().any(is_fitting)
    }

    /// `topic` must be [regular](Self::is_regular).
    pub(super) fn compact(&mut self, topic: &str) {
        let (mut batches, mut seen) = (self.all_batches(), BTreeSet::new());
        self.draft.script.retain(|step| step.get("produce").or(step.get(STORED_INPUT)).is_none());
        self.stored.clear();
        let (mut dirty, mut rolls, mut waits) = (Vec::new(), Vec::new(), Vec::new());
        for batch in batches.iter_mut().filter(|batch| batch.topic == topic) {
            if seen.insert(batch.partition) && is_fitting(batch) {
                dirty.extend(with_hidden_records(batch).iter().map(step));
                rolls.extend(slice(batch, RECORDS - 1, RECORDS).iter().map(step));
                waits.push(json!({"compact": {
                    "topic": topic, "partition": batch.partition, "offset": LAST_HIDDEN, "only_wait": true,
                }}));
                batch.records.drain(..RECORDS);
            }
        }
        for declared in self.draft.topics.iter_mut().filter(|declared| declared.topic == topic) {
            let compacted = declared.clone().config("cleanup.policy", "compact");
            *declared =
                compacted.config("min.cleanable.dirty.ratio", 0).config("segment.ms", SEGMENT_MS);
        }
        let pause = vec![json!({"sleep": 3 * SEGMENT_MS})];
        let end = vec![json!(Action::set_config(topic, "segment.ms", i32::MAX))];
        let rest = self.steps(batches);
        self.draft.script.extend([dirty, pause, rolls, waits, end, rest].concat());
        let backoff = self.draft.cluster.config.entry("log.cleaner.backoff.ms".to_owned());
        backoff.or_insert(Text(SEGMENT_MS.to_string()));
    }
}

fn step(batch: &Produce) -> Value {
    json!({"produce": Action::from(batch.clone()).arguments()})
}

/// The batches for the first three records. The last batch of a producer is kept even if it is empty.
fn with_hidden_records(batch: &Produce) -> [Produce; 4] {
    let own = |index: usize| batch.records[index].clone();
    let hidden = |index: usize| {
        let mut record = NewRecord::new(Some(Payload(format!("{HIDDEN}-compacted").into())));
        record.key = own(index).key;
        record
    };
    let records = [
        vec![own(0), hidden(1)],
        vec![hidden(1)],
        vec![hidden(1), own(1), hidden(2)],
        vec![own(2)],
    ];
    let mut batches = records.map(|records| {
        let mut part = batch.clone();
        part.records = records;
        part
    });
    batches[1].producer = Some(HIDDEN.to_owned());
    batches
}
