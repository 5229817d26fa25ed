//! The steps of a random run: input that arrives gradually, and faults that begin and end meanwhile.

use std::collections::{BTreeMap, BTreeSet};

use scenarios::internal::{STREAM_INPUT, SUPERVISE};
use serde_json::{Value, json};
use testkit::model::action::Produce;

use super::Input;
use super::waves::{length, slice};
use crate::plan::{Moment, Plan};

/// How much of the input has been written when the faults end.
const FLOWING_PERCENT: usize = 90;
/// Larger input gets larger batches, because one batch is sent at a time.
const MAX_BATCHES: usize = 250;
/// Bursts get smaller so that there are this many, because an idle program meets few faults.
const MIN_BURSTS: usize = 20;
/// The time between the end of the faults and the last input.
const HEALING_MS: u64 = 1500;

/// The course of a random run, apart from its faults.
#[derive(Clone, PartialEq, Debug)]
pub(crate) struct Flow {
    /// The run's number in its search.
    pub(crate) number: usize,
    /// The index of its input, which decides the number of partitions.
    pub(crate) variant: usize,
    pub(crate) duration_ms: u64,
    /// How much of the input precedes the program's start. Each partition has one record at least.
    pub(crate) backlog_percent: usize,
    pub(crate) batch_records: usize,
    /// The number of batches that arrive together, if there are enough.
    pub(crate) burst: usize,
    /// Whether faults are skipped while the program has stalled, because they could cure it. A rerun
    /// has only those that were hit, and skips none.
    pub(crate) spares_stalled: bool,
}

/// Splits batches into ones of `records`, and lets the partitions take turns.
fn rebatch(batches: &[Produce], records: usize) -> Vec<Produce> {
    let (mut turns, mut parts) = (BTreeMap::<i32, usize>::new(), Vec::new());
    for batch in batches {
        for start in (0..length(batch)).step_by(records) {
            let turn = turns.entry(batch.partition).or_default();
            *turn += 1;
            parts.extend(slice(batch, start, start + records).map(|part| (*turn, part)));
        }
    }
    parts.sort_by_key(|(turn, _)| *turn);
    parts.into_iter().map(|(_, part)| part).collect()
}

/// Lets a step fail, because another fault may have done its work, or made it impossible.
fn tolerate(step: &mut Value) {
    if let Some(name) = step.as_str() {
        *step = json!({name: {}});
    }
    if step.get("sleep").is_none() {
        step["may_fail"] = true.into();
    }
}

impl Input {
    /// Whether the program has passed with some of its input kept back.
    pub(crate) fn can_flow(&self) -> bool {
        !self.flowing_topics.is_empty()
    }

    /// Lets one of these topics arrive gradually, if it has enough records for that.
    pub(crate) fn allow_flow(&mut self, topics: &BTreeSet<&String>) {
        let topic = self.split(topics, &[0, FLOWING_PERCENT]).map(|(_, topic, _)| topic);
        self.flowing_topics = topic.into_iter().collect();
    }

    /// Keeps only the backlog before the program's start, and streams the rest.
    pub(super) fn make_flow(&mut self, flow: &Flow) {
        let topics = self.flowing_topics.iter().collect();
        let split = |percent| self.split(&topics, &[percent, FLOWING_PERCENT]);
        let Some((rest, _, parts)) = split(flow.backlog_percent).or_else(|| split(0)) else {
            return;
        };
        let total: usize = parts.iter().flatten().map(length).sum();
        let records = flow.batch_records.max(total.div_ceil(MAX_BATCHES));
        let [backlog, flowing, last] = [0, 1, 2].map(|index| rebatch(&parts[index], records));
        *self = rest;
        let steps = self.steps(backlog);
        self.draft.script.extend(steps);
        let (entry, burst) = (self.stored.len(), (flowing.len() / MIN_BURSTS).clamp(1, flow.burst));
        self.stored.extend([flowing, last]);
        let gradually = json!({"entry": entry, "duration_ms": flow.duration_ms, "burst": burst});
        self.streams =
            Some([gradually, json!({"entry": entry + 1})].map(|it| json!({STREAM_INPUT: it})));
    }

    /// Adds the program's start and all that follows it. Returns the index of each fault's step.
    pub(super) fn add_timeline(&mut self, plan: &Plan, flow: &Flow) -> Vec<Option<usize>> {
        // Each event has its time, its steps, and the fault that it injects.
        let mut events = Vec::<(u64, Vec<Value>, Option<usize>)>::new();
        for (index, fault) in plan.faults.iter().enumerate() {
            let Moment::Window(from_ms, until_ms) = fault.moment else { continue };
            let (mut step, effect) = (fault.effect.step(), &fault.effect);
            if let Some(steps) = step.pointer_mut("/trigger/steps").and_then(Value::as_array_mut) {
                steps.iter_mut().for_each(tolerate);
            }
            events.push((from_ms, vec![step], Some(index)));
            let mut undo = Vec::from_iter(effect.undo.iter().map(|step| json!(step)));
            // The client fault is there for certain, unless it was skipped or its trigger has fired.
            undo.iter_mut()
                .filter(|_| flow.spares_stalled || !effect.steps.is_empty())
                .for_each(tolerate);
            events.extend(until_ms.filter(|_| !undo.is_empty()).map(|ms| (ms, undo, None)));
        }
        events.sort_by_key(|(ms, ..)| *ms);
        // The faults must not hit the requests of the file's own steps.
        let is_early = |(ms, _, fault): &(u64, _, Option<_>)| {
            *ms == 0 && fault.is_some() && self.beside.len() == 1
        };
        let (mut early, mut events): (Vec<_>, Vec<_>) = events.into_iter().partition(is_early);
        let [gradually, last] = self.streams.take().map_or([None, None], |it| it.map(Some));
        early.push((0, self.beside.clone(), None));
        // The first millisecond lasts until the program has connected.
        let at = events.partition_point(|(ms, ..)| *ms == 0);
        events.splice(at..at, gradually.map(|step| (1, vec![step], None)));
        let end_ms = events.last().map_or(0, |(ms, ..)| *ms).max(flow.duration_ms);
        events.extend(last.map(|step| (end_ms + HEALING_MS, vec![step], None)));

        let (script, mut now_ms) = (&mut self.draft.script, 0);
        let mut fault_steps = vec![None; plan.faults.len()];
        for (ms, steps, fault) in early.into_iter().chain(events) {
            script.extend((ms > now_ms).then(|| json!({SUPERVISE: ms - now_ms})));
            fault.into_iter().for_each(|index| fault_steps[index] = Some(script.len()));
            script.extend(steps);
            now_ms = ms;
        }
        fault_steps
    }
}
