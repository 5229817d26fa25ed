//! Splits the input of a service into waves, so that some of it arrives after a fault has ended.

use std::collections::{BTreeMap, BTreeSet};

use scenarios::internal::STORED_INPUT;
use serde_json::Value;
use testkit::model::action::Produce;

use super::{Input, is_named, only_produces};

/// Input that is written once the program is idle.
#[derive(Clone, Debug, Default)]
pub(crate) struct Wave {
    /// The number of expected records that the earlier input leads to, or 0 if that is unknown.
    pub(crate) awaited: usize,
    pub(crate) topic: String,
    pub(super) steps: Vec<Value>,
}

pub(super) fn length(batch: &Produce) -> usize {
    (batch.values.len() + batch.records.len()).max(1)
}

/// Whether a batch has no argument that depends on its place in the log or in the file.
pub(super) fn is_plain(batch: &Produce) -> bool {
    batch.transaction.is_none()
        && batch.producer.is_none()
        && batch.error.is_none()
        && batch.offset.is_none()
        && batch.node.is_none()
        && !batch.pending
}

/// The records of `batch` from `start` to `end`, if there are any.
pub(super) fn slice(batch: &Produce, start: usize, end: usize) -> Option<Produce> {
    let mut part = batch.clone();
    part.values = part.values.into_iter().take(end).skip(start).collect();
    part.records = part.records.into_iter().take(end).skip(start).collect();
    (start < end.min(length(batch))).then_some(part)
}

impl Input {
    /// The batches of a step that does nothing but write them.
    pub(super) fn batches(&self, step: &Value) -> Option<Vec<Produce>> {
        if let Some(index) = step[STORED_INPUT].as_u64() {
            return self.stored.get(index as usize).cloned();
        }
        Some(vec![
            serde_json::from_value(step["produce"].clone()).ok().filter(|_| only_produces(step))?,
        ])
    }

    /// Keeps a part of the last of `topics` back. `percents` say how much of each partition has been
    /// written before each later wave. Returns `None` if one would be empty, or the file's steps may
    /// depend on their order.
    ///
    /// Only one topic is split, because the order of two could change the result of a join.
    pub(crate) fn in_waves(&self, topics: &BTreeSet<&String>, percents: &[usize]) -> Option<Self> {
        let (mut split, topic, mut waves) = self.split(topics, percents)?;
        let first = split.steps(waves.remove(0));
        split.draft.script.extend(first);
        split.waves = waves
            .into_iter()
            .map(|it| Wave { awaited: 0, topic: topic.clone(), steps: split.steps(it) })
            .collect();
        Some(split)
    }

    /// Returns the input without the topic that is split, that topic, and the batches of each wave.
    pub(super) fn split(
        &self,
        topics: &BTreeSet<&String>,
        percents: &[usize],
    ) -> Option<(Self, String, Vec<Vec<Produce>>)> {
        let script = self.draft.script.iter().enumerate().rev();
        let last_steps = script.filter(|(_, step)| !is_named(step, "set-group-config"));
        let last_steps = last_steps.map_while(|(index, step)| {
            Some((index, self.batches(step).filter(|it| it.iter().all(is_plain))?))
        });
        let last_steps = Vec::from_iter(last_steps.filter(|_| self.beside.len() == 1));
        let topic = &last_steps
            .iter()
            .flat_map(|it| it.1.iter().rev())
            .find(|it| topics.contains(&it.topic))?
            .topic;

        let mut split = self.clone();
        let mut batches = Vec::new();
        for (index, own) in &last_steps {
            if let Some(entry) = split.draft.script.remove(*index)[STORED_INPUT].as_u64() {
                split.stored[entry as usize].clear();
            }
            batches.splice(..0, own);
        }
        let (batches, others): (Vec<&Produce>, Vec<_>) =
            batches.into_iter().partition(|it| it.topic == *topic);
        let (mut totals, mut written) =
            (BTreeMap::<i32, usize>::new(), BTreeMap::<i32, usize>::new());
        batches.iter().for_each(|it| *totals.entry(it.partition).or_default() += length(it));
        let mut waves = vec![Vec::new(); percents.len() + 1];
        for batch in batches {
            let (total, before) =
                (totals[&batch.partition], written.entry(batch.partition).or_default());
            let ends = percents.iter().map(|it| (total * it).div_ceil(100).min(total - 1).max(1));
            let mut start = 0;
            for (wave, end) in waves.iter_mut().zip(ends.chain([total])) {
                let end = end.saturating_sub(*before);
                wave.extend(slice(batch, std::mem::replace(&mut start, end), end));
            }
            *before += length(batch);
        }
        if waves.iter().any(Vec::is_empty) {
            return None;
        }
        let others = split.steps(others.into_iter().cloned().collect());
        split.draft.script.extend(others);
        Some((split, topic.clone(), waves))
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;
    use crate::plan::Plan;

    /// The values of each `produce`, with `|` for each wait.
    fn layout(steps: &str, percents: &[usize]) -> Option<String> {
        let input =
            Input::with_steps(steps).unwrap().in_waves(&[&"orders".to_owned()].into(), percents)?;
        let script = input.scenario("t", &Plan::default(), &json!({})).draft.script;
        let words = script.iter().filter_map(|step| match step["produce"]["values"].as_array() {
            Some(values) => Some(String::from_iter(values.iter().filter_map(Value::as_str))),
            None => is_named(step, "await-output").then(|| "|".to_owned()),
        });
        Some(Vec::from_iter(words).join(" "))
    }

    #[test]
    fn each_partition_keeps_its_order_and_its_last_records_back() {
        let steps = "[produce: {topic: orders, values: [a, b, c]}, produce: {topic: invoices, values: [x, y]},
            produce: {topic: orders, partition: 1, values: [p, q]}, produce: {topic: orders, values: [d]}]";
        assert_eq!(layout(steps, &[75]).unwrap(), "xy abc p | q d");
        assert_eq!(layout(steps, &[25, 50, 75]).unwrap(), "xy a p | b | c | q d");
    }

    #[test]
    fn input_that_other_steps_may_depend_on_is_not_split() {
        for steps in [
            "[produce: {topic: orders, values: [a]}]",
            "[produce: {topic: orders, values: [a, b]}, kill: 1]",
            "[produce: {topic: orders, values: [a, b], offset: 0}]",
            "[produce: {topic: orders, values: [a, b]}, start-command, heal]",
        ] {
            assert_eq!(layout(steps, &[75]), None, "{steps}");
        }
    }
}
