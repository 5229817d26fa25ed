//! Writes a run as a scenario file.

use scenarios::file::{Draft, ScenarioFile};
use testkit::model::action::{MAX_WAIT_MS, Text};
use testkit::model::log_files::ReplicaFiles;
use testkit::model::snapshot::Partition;
use testkit::model::{Action, Condition, Driver, Who};
use testkit::sim::Simulation;

use super::run::Run;
use crate::error::{Error, Kind, Result};

/// The most steps and bytes that a user's actions may take in a file, which leaves room for the
/// final expectations.
const MAX_STEPS: usize = 900;
const MAX_BYTES: usize = 128 << 10;
/// The most partitions, and the most values of a log, that the final expectations list.
const MAX_EXPECTED_PARTITIONS: usize = 4;
const MAX_EXPECTED_VALUES: usize = 20;
const MAX_EXPECTED_BYTES: usize = 2000;
/// The limit of a scenario file.
const MAX_PARTITIONS: usize = 1000;

/// Adds the steps that let exactly this much time pass.
fn pause(steps: &mut Vec<Action>, micros: u64) {
    let mut millis = micros / 1000;
    while millis > 0 {
        steps.push(Action::Sleep(millis.min(MAX_WAIT_MS)));
        millis -= millis.min(MAX_WAIT_MS);
    }
    let mut rest = Condition::default();
    rest.after_us = Some(micros % 1000).filter(|micros| *micros > 0);
    steps.extend(rest.after_us.is_some().then_some(Action::Wait(rest)));
}

fn is_pending(action: &Action) -> bool {
    matches!(action, Action::Produce(produce) if produce.pending)
}

fn partitions_of(action: &Action) -> usize {
    let Action::CreateTopic(topic) = action else { return 0 };
    let listed = topic.replicas.as_ref().map(Vec::len);
    listed.unwrap_or(topic.partitions.unwrap_or(1).max(0) as usize)
}

impl Run {
    /// The run up to the cursor, without expectations, and the moment at which it ends.
    pub(super) fn draft(&self, at_us: u64) -> (Draft, u64) {
        let (kept, end_us) = self.prefix(at_us);
        let mut draft = Draft::new(&self.file.title, self.file.cluster.clone());
        (draft.seed, draft.historical_bugs) = (Some(self.seed), self.file.historical_bugs());
        let mut now_us = self.boot_us;
        for entry in &self.entries[..kept] {
            pause(&mut draft.steps, entry.start_us - now_us);
            match &entry.action {
                Action::CreateTopic(topic) if draft.steps.is_empty() => {
                    draft.topics.push(topic.clone())
                }
                action => draft.steps.push(action.clone()),
            }
            now_us = entry.end_us;
        }
        pause(&mut draft.steps, end_us - now_us);
        (draft, end_us)
    }

    /// Fails if these actions would make the run too large for a scenario file.
    pub(super) fn check_room(&self, at_us: u64, actions: &[Action]) -> Result<()> {
        let (mut draft, _) = self.draft(at_us);
        draft.steps.extend(draft.topics.drain(..).map(Action::from));
        draft.steps.extend_from_slice(actions);
        let steps = draft.steps.len() + draft.steps.iter().filter(|it| is_pending(it)).count();
        let partitions: usize = draft.steps.iter().map(partitions_of).sum();
        let message = if partitions > MAX_PARTITIONS {
            format!("This makes {partitions} partitions, and a run can have {MAX_PARTITIONS}.")
        } else if steps > MAX_STEPS {
            "This run is full. Export it, fork it earlier, or start a new one.".to_owned()
        } else if draft.to_yaml().len() > MAX_BYTES {
            format!(
                "The actions of a run can take {} KiB. Use shorter values, or start a new run.",
                MAX_BYTES >> 10
            )
        } else {
            return Ok(());
        };
        Err(Error::new(Kind::Limit, message))
    }

    /// Returns a file that repeats the run up to the cursor, and checks the state there.
    pub(super) fn export(&self, at_us: u64) -> Result<String> {
        let (mut draft, _) = self.draft(at_us);
        let mut simulation = parse(&draft)?.simulation(self.seed)?;
        simulation.continue_after_violations();
        for action in draft.topics.iter().cloned().map(Action::from).chain(draft.steps.clone()) {
            simulation.perform(&action)?;
        }
        await_produces(&mut simulation, &mut draft.steps);
        for condition in expectations(&mut simulation) {
            let expect = Action::Expect(condition);
            // A state that cannot be observed, such as a log on a failed disk, is left out.
            draft.steps.extend(simulation.perform(&expect).is_ok().then_some(expect));
        }
        simulation.check_everything()?;
        draft.expect_violation = !simulation.violations().is_empty();
        draft.description = Some(
            "Exported from the lab. The last steps check the state in which the run ended.".into(),
        );
        parse(&draft)?;
        Ok(draft.to_yaml())
    }
}

/// Checks that a draft is within the limits of a file.
pub(super) fn parse(draft: &Draft) -> Result<ScenarioFile> {
    ScenarioFile::parse("export.yaml", draft.to_yaml().as_bytes()).map_err(|mistakes| {
        Error::new(Kind::Limit, format!("This run does not fit in a scenario file:\n{mistakes}"))
    })
}

/// Reads the responses that have arrived, and makes each produce expect the result that it got.
fn await_produces(simulation: &mut Simulation, steps: &mut Vec<Action>) {
    let after_reset = steps.iter().rposition(|step| *step == Action::Reset).unwrap_or(0);
    let awaited = steps[after_reset..].iter().filter(|it| **it == Action::AwaitProduce).count();
    let pending = (after_reset..steps.len()).filter(|index| is_pending(&steps[*index]));
    let engine = simulation.engine().clone();
    for index in pending.skip(awaited).collect::<Vec<_>>() {
        if !engine.has_produce_response(&mut simulation.driver()) {
            return;
        }
        let result = simulation.perform(&Action::AwaitProduce);
        if let (Err(error), Action::Produce(produce)) = (result, &mut steps[index]) {
            (produce.error, produce.offset) = (error.produce_error.map(String::from), None);
        }
        steps.push(Action::AwaitProduce);
    }
}

/// Conditions that describe the current state. None of them waits.
fn expectations(simulation: &mut Simulation) -> Vec<Condition> {
    let snapshot = simulation.snapshot(false);
    let all = snapshot
        .topics
        .iter()
        .flat_map(|topic| topic.partitions.iter().map(|it| (&topic.name, it)));
    let mut partitions: Vec<(&String, &Partition)> = all.collect();
    partitions.sort_by_key(|(_, it)| it.replicas.iter().all(|replica| replica.log_end <= Some(0)));
    let mut conditions = Vec::new();
    for (topic, partition) in partitions.into_iter().take(MAX_EXPECTED_PARTITIONS) {
        conditions.extend(partition_expectations(simulation, topic, partition));
    }
    conditions.iter_mut().for_each(|condition| condition.timeout_ms = Some(0));
    conditions
}

fn partition_expectations(
    simulation: &mut Simulation,
    topic: &str,
    partition: &Partition,
) -> Vec<Condition> {
    let on = || Condition::on(topic, partition.partition);
    let texts = |values: Vec<String>| {
        let bytes: usize = values.iter().map(String::len).sum();
        let is_short = values.len() <= MAX_EXPECTED_VALUES && bytes <= MAX_EXPECTED_BYTES;
        is_short.then(|| values.into_iter().map(Text).collect::<Vec<_>>())
    };
    let mut decided = on().isr(&partition.isr);
    decided.leader =
        Some(if partition.leader < 0 { Who::None } else { Who::Node(partition.leader) });
    decided.leader_epoch = Some(partition.leader_epoch);
    let mut conditions = vec![decided];
    for replica in &partition.replicas {
        let (Some(log_start), Some(log_end)) = (replica.log_start, replica.log_end) else {
            continue;
        };
        let files = simulation.driver().files(replica.node).ok();
        let files =
            files.and_then(|files| ReplicaFiles::find(&files, topic, partition.partition).ok()?);
        let log = files.and_then(|files| files.read_last(log_start, usize::MAX >> 1).ok());
        // The files lack the records that are only in the tier.
        let log = log.filter(|_| replica.local_log_start <= replica.log_start);
        let mut own = on().node(replica.node).log_end(log_end);
        own.high_watermark = replica.high_watermark;
        let values =
            log.iter().flatten().map(|record| record.value_text().cloned().unwrap_or_default());
        own.values = texts(values.collect()).filter(|_| log.is_some());
        conditions.push(own);
        if let Some(log) = log.filter(|_| replica.node == partition.leader) {
            let mut lost = on();
            lost.lost = texts(simulation.engine().ledger().lost(
                topic,
                partition.partition,
                log_start,
                &log,
            ));
            conditions.extend(lost.lost.is_some().then_some(lost));
        }
    }
    conditions
}
