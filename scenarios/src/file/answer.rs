//! Computes the answer to a question from the run. The transcript, the terminal and the lab all use
//! this checker.

use std::ops::RangeInclusive;

use anyhow::{Context, Result, bail, ensure};
use testkit::model::action::ReadReplica;
use testkit::model::snapshot::Partition;
use testkit::model::{self, Action, Engine, Outcome, Record, Snapshot, Target};

use super::mistake::printable;
use super::narration::{Choice, Observable, Question};

const NOTHING: &str = "none";

/// The answer that a run gave to a question.
#[derive(Clone, PartialEq, Eq, Debug)]
#[non_exhaustive]
pub struct Answer {
    /// The index of the choice that is true.
    pub choice: usize,
    /// The observed value with its name, such as `high watermark of broker 2: 0`.
    pub observed: String,
    /// The same for the lab, which also names partition 0 if the topic has others.
    pub(crate) caption: String,
}

/// The open question, and the response that it may be about.
#[derive(Debug, Default)]
pub(super) struct Checker {
    question: Option<Question>,
    response: Option<Outcome>,
}

/// Read access to a cluster. None of it lets time pass.
pub(super) struct Evidence<'a> {
    pub(super) snapshot: Snapshot,
    pub(super) engine: Engine,
    pub(super) read: &'a mut dyn FnMut(&Action) -> Result<Outcome, model::Error>,
}

impl Checker {
    pub(super) fn ask(&mut self, question: &Question) {
        (self.question, self.response) = (Some(question.clone()), None);
    }

    pub(super) fn on_outcome(&mut self, action: &Action, outcome: &Outcome) {
        if self.question.is_some() && checks_response(action) {
            self.response = Some(outcome.clone());
        }
    }

    /// Fails unless the choice that is marked as correct is the one that the run made true.
    pub(super) fn reveal(&mut self, evidence: &mut Evidence<'_>) -> Result<Answer> {
        let question = self.question.take().context("no question is open")?;
        let (name, value) = match question.observe.is_about_response() {
            true => of_response(question.observe, self.response.as_ref())?,
            false => of_partition(&question, evidence)?,
        };
        let observed = printable(&format!("{name}: {value}"));
        let choices = &question.choices;
        let choice = choices.iter().position(|it| it.correct).context("no choice is correct")?;
        if !choices[choice].accepts(&value, question.observe) {
            let actual = choices.iter().find(|choice| choice.accepts(&value, question.observe));
            let actual = actual.map_or("no choice".to_owned(), |it| format!("{:?}", it.text));
            bail!(
                "the stated answer is {:?}, but the run shows {observed}, which matches {actual}; \
                 correct the choices or the steps",
                choices[choice].text
            );
        }
        // Without braces, a set of one broker reads as a count.
        let is_set = matches!(question.observe, Observable::Isr | Observable::Elr);
        let observed = match is_set && value != NOTHING {
            true => format!("{name}: {{{value}}}"),
            false => observed,
        };
        let topic = question.topic.as_deref().unwrap_or_default();
        let is_ambiguous = !question.observe.is_about_response()
            && question.partition == 0
            && evidence.snapshot.partition(topic, 1).is_some();
        let caption = match is_ambiguous {
            true => observed.replacen(':', " for partition 0:", 1),
            false => observed.clone(),
        };
        Ok(Answer { choice, observed, caption })
    }
}

/// Whether an action compares a response with the expected one.
pub(crate) fn checks_response(action: &Action) -> bool {
    match action {
        Action::Produce(produce) => !produce.pending,
        Action::Poll(poll) => !poll.pending,
        Action::Consume(consume) => !consume.pending,
        Action::CreateTopic(create) => create.node.is_some(),
        Action::AwaitProduce
        | Action::AwaitConsume
        | Action::AwaitPoll
        | Action::CommitOffsets(_)
        | Action::ShareFetch(_)
        | Action::ShareAcknowledge(_)
        | Action::ListOffsets(_)
        | Action::EpochEnd(_)
        | Action::Elect(_)
        | Action::DeleteRecords(_) => true,
        _ => false,
    }
}

impl Observable {
    pub(super) fn is_about_response(self) -> bool {
        use Observable::*;
        matches!(
            self,
            Error | Offset | Records | WaitedMs | RequestedPartitions | ReturnedPartitions
        )
    }
}

impl Choice {
    /// Record values are text, so `7` is not `007`.
    fn range(&self, observe: Observable) -> Option<RangeInclusive<i64>> {
        let is_text =
            matches!(observe, Observable::Values | Observable::Records | Observable::Lost);
        let (low, high) = self.value.0.split_once("..").unwrap_or((&self.value.0, &self.value.0));
        (!is_text).then_some(low.trim().parse().ok()?..=high.trim().parse().ok()?)
    }

    fn accepts(&self, value: &str, observe: Observable) -> bool {
        let is_within =
            self.range(observe).zip(value.parse::<i64>().ok()).is_some_and(|(r, n)| r.contains(&n));
        is_within || items(&self.value.0, observe) == items(value, observe)
    }

    /// Whether one value could make both choices true.
    pub(super) fn overlaps(&self, other: &Self, observe: Observable) -> bool {
        match (self.range(observe), other.range(observe)) {
            (Some(a), Some(b)) => a.start() <= b.end() && b.start() <= a.end(),
            _ => self.accepts(&other.value.0, observe),
        }
    }
}

/// The parts of a value, as conditions compare them: brokers in any order, an error in any case.
fn items(value: &str, observe: Observable) -> Vec<String> {
    let mut items: Vec<String> = value.split(',').map(|item| item.trim().to_owned()).collect();
    match observe {
        Observable::Isr | Observable::Elr => items.sort_unstable(),
        Observable::Error => return vec![value.trim().replace(['_', '-'], "").to_lowercase()],
        _ => {}
    }
    items
}

fn list<T: ToString>(items: impl IntoIterator<Item = T>) -> String {
    let items: Vec<String> = items.into_iter().map(|item| item.to_string()).collect();
    if items.is_empty() { NOTHING.to_owned() } else { items.join(", ") }
}

fn values(records: &[Record]) -> String {
    list(records.iter().map(|record| record.value.as_deref().unwrap_or_default()))
}

fn of_response(observe: Observable, response: Option<&Outcome>) -> Result<(String, String)> {
    let response = response.context("no response arrived between `predict` and `reveal`")?;
    let fetch = response.fetch.context("the last response is not that of a `poll`");
    let (name, value) = match observe {
        Observable::Error => ("error in the response", list(&response.error)),
        Observable::Offset => ("offset in the response", list(response.offset)),
        Observable::Records => {
            ("records received", values(response.records.as_deref().unwrap_or_default()))
        }
        Observable::WaitedMs => ("milliseconds waited", fetch?.waited_ms.to_string()),
        Observable::RequestedPartitions => {
            ("number of partitions requested", fetch?.requested_partitions.to_string())
        }
        _ => ("number of partitions returned", fetch?.returned_partitions.to_string()),
    };
    Ok((name.to_owned(), value))
}

fn of_partition(question: &Question, evidence: &mut Evidence<'_>) -> Result<(String, String)> {
    let (topic, index) = (question.topic.as_deref().unwrap_or_default(), question.partition);
    let partition: Partition = (evidence.snapshot.partition(topic, index).cloned())
        .with_context(|| format!("partition {}-{index} does not exist", printable(topic)))?;
    let leader = |node: i32| list(Some(node).filter(|node| *node >= 0));
    match (question.observe, question.node) {
        (Observable::Leader, None) => return Ok(("leader".into(), leader(partition.leader))),
        (Observable::LeaderEpoch, None) => {
            return Ok(("leader epoch".into(), partition.leader_epoch.to_string()));
        }
        (Observable::Isr, None) => return Ok(("ISR".into(), list(&partition.isr))),
        (Observable::Elr, _) => return Ok(("ELR".into(), list(&partition.elr))),
        _ => {}
    }
    let node = question.node.unwrap_or(partition.leader);
    ensure!(node >= 0, "the partition has no leader to observe; set `node`");
    let replica =
        partition.replica(node).with_context(|| format!("broker {node} has no replica"))?;
    let mut read = ReadReplica::default();
    (read.topic, read.partition, read.node) = (topic.to_owned(), index, Some(Target::Node(node)));
    let is_tiered = partition.replicas.iter().any(|it| it.local_log_start > it.log_start);
    let mut log = || {
        ensure!(
            !is_tiered,
            "a question cannot observe the records of a log that is partly in the tier"
        );
        Ok((evidence.read)(&Action::ReadReplica(read.clone()))?.records)
    };
    let number = |value: Option<i64>| value.map(|value| value.to_string());
    let (name, value) = match question.observe {
        Observable::Leader => ("leader in the view", replica.leader.map(leader)),
        Observable::LeaderEpoch => ("leader epoch", number(replica.leader_epoch.map(i64::from))),
        Observable::Isr => ("ISR in the view", replica.isr.as_ref().map(list)),
        Observable::Role => ("role", replica.role.map(|role| format!("{role:?}").to_lowercase())),
        Observable::LogStart => ("log start offset", number(replica.log_start)),
        Observable::LogEnd => ("log end offset", number(replica.log_end)),
        Observable::HighWatermark => ("high watermark", number(replica.high_watermark)),
        Observable::LastStableOffset => ("last stable offset", number(replica.last_stable_offset)),
        Observable::Values => ("log", log()?.as_deref().map(values)),
        _ => {
            let (log, start) = (log()?.unwrap_or_default(), replica.log_start.unwrap_or(0));
            let lost = evidence.engine.ledger().lost(topic, index, start, &log);
            ("acknowledged records missing from the log", Some(list(lost)))
        }
    };
    let value =
        value.with_context(|| format!("broker {node} reports no {name}; is it running?"))?;
    let suffix = if index == 0 { String::new() } else { format!(" for partition {index}") };
    Ok((format!("{name} of broker {node}{suffix}"), value))
}
