//! Runs one plan on a fresh cluster.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use scenarios::file::{OutputCheck, ProgramRun, Report, RunOptions, ScenarioFile, Verdict};
use scenarios::internal::{Data, prepare_search};
use scenarios::output::{End, Expectation, Records};
use serde_json::{Value, json};
use testkit::model::Rules;
use testkit::real::ClusterBuilder;

use crate::explain::{Explanation, Recording};
use crate::input::{Input, MAX_INLINE_BYTES};
use crate::plan::Plan;
use crate::search::{Failure, Trial};
use crate::{Error, Options};

/// What a finding shows of a failed run.
#[derive(Clone, Debug)]
pub(crate) struct Evidence {
    pub(crate) explanation: Explanation,
    pub(crate) run: ProgramRun,
}

/// Starts the runs of one search. Threads share it.
pub(crate) struct Runner {
    pub(crate) input: Input,
    /// The input in more waves, for a plan that has a fault for each.
    pub(crate) shared_input: Option<Input>,
    /// The arguments of `expect-output`. They gain the expected records once those are known.
    pub(crate) expected: Value,
    /// The expected records, if they are too large for a scenario file.
    stored_records: Records,
    cluster: ClusterBuilder,
    settings: BTreeMap<String, String>,
    options: RunOptions<'static>,
}

impl Runner {
    pub(crate) fn new(options: &Options<'_>) -> Result<Self, Error> {
        let mut run = RunOptions::default();
        run.command = Some(options.user_command()?);
        run.check.clone_from(&options.check);
        run.reset.clone_from(&options.reset);
        run.captures_output = true;
        let (expectation, input) = (options.expectation()?, Input::new(options)?);
        let cluster = options.cluster.clone().first_port(options.port.map(Into::into));
        let mut runner = Self {
            input,
            shared_input: None,
            expected: Value::Null,
            stored_records: Records::new(),
            cluster,
            settings: options.settings.clone(),
            options: run,
        };
        runner.expect(&expectation, false, options);
        Ok(runner)
    }

    /// Sets what later runs must write, and whether a program that fails is restarted.
    pub(crate) fn expect(
        &mut self,
        expectation: &Expectation,
        restart: bool,
        options: &Options<'_>,
    ) {
        let mut arguments = serde_json::Map::new();
        let stored = json!(expectation.records).to_string().len() > MAX_INLINE_BYTES;
        let (check, workload) = (options.check.is_some(), options.workload.is_some());
        for (key, is_set) in
            [("check", check), ("workload", workload), ("restart", restart), ("stored", stored)]
        {
            arguments.extend(is_set.then(|| (key.to_owned(), true.into())));
        }
        arguments
            .extend(json!(expectation).as_object_mut().map(std::mem::take).unwrap_or_default());
        if stored {
            arguments.shift_remove("records");
            self.stored_records.clone_from(&expectation.records);
        }
        self.expected = arguments.into();
    }

    pub(crate) fn input_of(&self, plan: &Plan) -> &Input {
        let is_shared = plan.faults.iter().any(|it| it.wave > 0);
        self.shared_input.as_ref().filter(|_| is_shared).unwrap_or(&self.input)
    }

    /// What is too large for a scenario file with this input.
    pub(crate) fn data(&self, input: &Input) -> Data {
        let mut data = Data::default();
        (data.input, data.records) = (input.stored.clone(), self.stored_records.clone());
        data
    }

    /// Whether the check fails without the directory of its run. Its state is then in there, where no
    /// other run can change it.
    pub(crate) fn has_private_check(&self, stop: Option<&AtomicBool>) -> bool {
        let hide =
            r#"HIGHWATER_RUN_DIR="$HIGHWATER_RUN_DIR/.empty"; mkdir -p "$HIGHWATER_RUN_DIR""#;
        let mut options = self.options.clone();
        options.check = options.check.map(|check| format!("{hide}\n{check}"));
        let (report, _) =
            self.report_with(&self.input, &Plan::default(), self.input.rules(), options, stop);
        report.program.and_then(|run| run.output?.observation.check).is_some_and(|it| !it.passed)
    }

    /// Returns the report, and whether each of the plan's faults was hit.
    pub(crate) fn report(
        &self,
        input: &Input,
        plan: &Plan,
        stop: Option<&AtomicBool>,
    ) -> (Report, Vec<bool>) {
        self.report_with(input, plan, input.rules(), self.options.clone(), stop)
    }

    fn report_with<'a>(
        &self,
        input: &Input,
        plan: &Plan,
        rules: Rules,
        mut options: RunOptions<'a>,
        stop: Option<&'a AtomicBool>,
    ) -> (Report, Vec<bool>) {
        let scenario = input.scenario("A run of highwater explore", plan, &self.expected);
        let mut file = match ScenarioFile::parse("plan.yaml", scenario.draft.to_yaml().as_bytes()) {
            Ok(file) => file,
            Err(mistakes) => {
                return (Report::not_run(Verdict::Error, &mistakes.to_string()), Vec::new());
            }
        };
        options.interrupted = stop;
        prepare_search(&mut options, Arc::new(self.data(input)));
        file.cluster =
            self.settings.iter().fold(file.cluster, |it, (key, value)| it.set(key, value));
        file.cluster.rules = rules;
        let run = || file.report_real(self.cluster.clone(), &options, &mut |_| {});
        let mut report = run();
        // Another process may have taken a port that the cluster had chosen, or a loaded machine may
        // have shrunk an ISR while the input was written.
        let was_started = report.program.as_ref().is_some_and(|run| !run.instances.is_empty());
        if !was_started && !stop.is_some_and(|flag| flag.load(Ordering::SeqCst)) {
            report = run();
        }
        let was_hit = |step: &usize| {
            let line = file.steps[*step].line();
            report.faults.iter().any(|fault| fault.line == line && fault.hits > 0)
        };
        let hits = scenario.fault_steps.iter().map(was_hit).collect();
        (report, hits)
    }

    /// Returns the result, and what a run that did not fail has not checked.
    pub(crate) fn trial(
        &self,
        plan: &Plan,
        rules: Rules,
        stop: &AtomicBool,
    ) -> (Trial<Evidence>, Vec<String>) {
        let (report, hits) =
            self.report_with(self.input_of(plan), plan, rules, self.options.clone(), Some(stop));
        let mut instances = report.program.iter().flat_map(|run| &run.instances);
        if instances.any(|it| it.is_detached) {
            return (Trial::Detached(without_position(&report.reason).to_owned()), Vec::new());
        }
        let recording = report.program.as_ref().and_then(Recording::of);
        let (Some(run), Some(recording)) = (report.program, recording) else {
            return (Trial::Inconclusive(without_position(&report.reason).to_owned()), Vec::new());
        };
        let trial = match recording.explain() {
            Some(explanation) => Trial::Failed(Failure {
                kind: explanation.kind,
                cause: explanation.cause,
                service: explanation.service.clone(),
                hits,
                assumes_idle: run.instances.iter().any(|instance| instance.was_stopped),
                evidence: Evidence { explanation, run },
            }),
            None if hits.is_empty() && recording.comparison.end == End::Failed => {
                Trial::Inconclusive("the program exited with an error".to_owned())
            }
            None if hits.contains(&false) => Trial::NotHit,
            None => match untested(plan, &run) {
                Some(phrase) => return (Trial::NotHit, vec![phrase.to_owned()]),
                None => return (Trial::Passed, recording.comparison.not_checked),
            },
        };
        (trial, Vec::new())
    }
}

/// What a run without a violation has not tested, although its requests were hit.
fn untested(plan: &Plan, run: &ProgramRun) -> Option<&'static str> {
    let is_unpromised = |it: &OutputCheck| {
        it.comparison.expectation.acked
            && it.observation.acked.is_empty()
            && it.observation.check.is_none()
    };
    let workload = run.output.as_ref().and_then(|it| it.observation.workload.as_ref());
    if workload.is_some_and(|it| !it.passed) {
        Some("a long outage, since the workload failed during it")
    } else if !plan.faults.iter().all(|it| it.has_signaled(&run.journal)) {
        Some("a signal, since its target had already exited")
    } else if !plan.faults.iter().all(|it| it.has_second_instance_worked(&run.journal)) {
        Some("a second instance, since it did no work while the first one ran")
    } else {
        let is_moot = !plan.faults.is_empty() && run.output.as_ref().is_some_and(is_unpromised);
        is_moot.then_some("loss, since the workload acknowledged no record")
    }
}

/// Removes the line number in a plan's file, which the user never sees.
pub(crate) fn without_position(mut reason: &str) -> &str {
    while let Some((_, rest)) = reason.strip_prefix("plan.yaml:").and_then(|it| it.split_once(": "))
    {
        reason = rest;
    }
    reason
}
