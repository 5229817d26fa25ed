//! Writes the same input as real logs have it, so that its offsets are not 0, 1, 2 and so on.

use std::collections::BTreeSet;

use scenarios::internal::STORED_INPUT;
use serde_json::{Value, json};
use testkit::model::action::{Acks, Produce};

use super::waves::is_plain;
use super::{Input, is_named, partition_count};
use crate::behavior::Behavior;

/// How the values of the records that a program must not get start.
pub(crate) const HIDDEN: &str = "hidden-by-highwater";
/// The number of records that are deleted from each partition.
const DELETED: usize = 3;
/// A file has a limited number of steps, and each partition takes some.
const MAX_PARTITIONS: i32 = 32;

/// How the log of an input topic differs. A consumer gets the same records.
#[derive(Clone, Copy, PartialEq, Debug)]
pub(crate) enum Irregularity {
    /// Its log start offset is above 0.
    LogStart,
    /// The records are in committed transactions, whose markers leave gaps.
    Markers,
    /// Aborted records surround them too, and an open transaction follows.
    Aborts,
    /// Compaction has removed the first and last records of some batches, and all of another.
    Compacted,
}

impl Irregularity {
    pub(crate) fn describe(self, topic: &str) -> String {
        let manner = match self {
            Self::LogStart => "after deleted records",
            Self::Markers => "in transactions",
            Self::Aborts => "in transactions, among aborted and open ones",
            Self::Compacted => "among records that compaction removes",
        };
        format!("write the input of {topic} {manner}")
    }
}

impl Input {
    /// The other ways in which each input topic of these services can be written.
    pub(crate) fn irregularities<'a>(
        &self,
        services: impl Iterator<Item = &'a Behavior>,
    ) -> Vec<(String, Irregularity)> {
        let reads = Vec::from_iter(services.flat_map(|it| &it.sites).filter(|site| site.is_read()));
        let topics = reads.iter().filter(|site| site.has_data).flat_map(|site| &site.subject);
        let mut found = Vec::new();
        for topic in BTreeSet::from_iter(topics).into_iter().filter(|it| self.is_regular(it)) {
            // Another service may read the topic too, and must not get aborted records either.
            let mut own = reads.iter().filter(|site| site.subject.as_ref() == Some(topic));
            let is_isolated = own.all(|site| site.is_read_committed);
            let transactions =
                if is_isolated { Irregularity::Aborts } else { Irregularity::Markers };
            let compacted = self.can_compact(topic).then_some(Irregularity::Compacted);
            let all = [transactions, Irregularity::LogStart].into_iter().chain(compacted);
            found.extend(all.map(|irregularity| (topic.clone(), irregularity)));
        }
        found
    }

    /// Whether plain batches before the program's start are all that a declared topic gets.
    pub(crate) fn is_regular(&self, name: &str) -> bool {
        let topic = self.draft.topics.iter().find(|topic| topic.topic == name);
        let steps = self.draft.script.iter().filter(|step| !is_named(step, "set-group-config"));
        let batches: Option<Vec<Vec<Produce>>> = steps.map(|step| self.batches(step)).collect();
        let batches = batches.unwrap_or_default().concat();
        topic.is_some_and(|topic| {
            partition_count(topic) <= MAX_PARTITIONS && !topic.config.contains_key("cleanup.policy")
        }) && self.beside.len() == 1
            && !self.live_topics.contains(name)
            && batches.iter().any(|batch| batch.topic == name)
            && batches.iter().all(|batch| is_plain(batch) && batch.acks == Acks::All)
    }

    /// `topic` must be [regular](Self::is_regular).
    pub(super) fn make_irregular(&mut self, topic: &str, irregularity: Irregularity) {
        let partitions = 0..self.topic(topic).map_or(1, partition_count);
        let produce = |partition: i32, state: &str, count: usize| {
            let values = vec![format!("{HIDDEN}-{state}"); count];
            json!({"produce": {"topic": topic, "partition": partition, "values": values}})
        };
        if irregularity == Irregularity::Compacted {
            return self.compact(topic);
        } else if irregularity == Irregularity::LogStart {
            for partition in partitions {
                let delete = json!({"topic": topic, "partition": partition, "before": DELETED});
                let steps =
                    [produce(partition, "deleted", DELETED), json!({"delete-records": delete})];
                self.draft.script.splice(..0, steps);
            }
            return;
        }
        let in_transaction = |state: &str| {
            let mut steps =
                Vec::from_iter(partitions.clone().map(|index| produce(index, state, 1)));
            let transaction = format!("{state}-{topic}");
            steps.iter_mut().for_each(|step| join(step, &mut [], topic, &transaction));
            steps
        };
        let transaction = format!("committed-{topic}");
        let later =
            self.waves.iter_mut().filter(|wave| wave.topic == topic).map(|wave| &mut wave.steps);
        let mut waves = Vec::from_iter([&mut self.draft.script].into_iter().chain(later));
        for steps in &mut waves {
            steps.iter_mut().for_each(|step| join(step, &mut self.stored, topic, &transaction));
            if irregularity == Irregularity::Aborts {
                steps.splice(..0, in_transaction("aborted"));
                steps.extend(in_transaction("aborted"));
                steps.push(json!({"abort": {"transaction": format!("aborted-{topic}")}}));
            }
            steps.push(json!({"commit": {"transaction": transaction}}));
        }
        // An open transaction would hide the input that is streamed.
        if let (Irregularity::Aborts, Some(steps), None) =
            (irregularity, waves.last_mut(), &self.streams)
        {
            steps.extend(in_transaction("open"));
        }
    }
}

/// Puts the batches that a step writes to `topic` into a transaction.
fn join(step: &mut Value, stored: &mut [Vec<Produce>], topic: &str, transaction: &str) {
    if let Some(index) = step[STORED_INPUT].as_u64() {
        let batches = stored[index as usize].iter_mut().filter(|batch| batch.topic == topic);
        batches.for_each(|batch| batch.transaction = Some(transaction.to_owned()));
    } else if step["produce"]["topic"] == topic {
        step["produce"]["transaction"] = transaction.into();
    }
}
