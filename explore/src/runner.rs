//! Runs one plan on a fresh cluster.

use std::sync::atomic::{AtomicBool, Ordering};

use scenarios::file::{ProgramRun, Report, RunOptions, ScenarioFile, UserCommand, Verdict};
use scenarios::output::End;
use serde_json::{Value, json};
use testkit::real::ClusterBuilder;

use crate::explain::{Explanation, Recording};
use crate::input::Input;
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
    /// The arguments of `expect-output`. They gain the expected records once those are known.
    pub(crate) expected: Value,
    cluster: ClusterBuilder,
    options: RunOptions<'static>,
}

impl Runner {
    pub(crate) fn new(options: &Options<'_>) -> Result<Self, Error> {
        let input = options.file.as_ref().map_or_else(|| Ok(Input::on_demand()), Input::of)?;
        let command = UserCommand::new(&options.command, options.command_timeout);
        let mut run = RunOptions::default();
        run.command = Some(command.map_err(|error| Error::Input(error.to_string()))?);
        run.check.clone_from(&options.check);
        run.reset.clone_from(&options.reset);
        run.captures_output = true;
        let mut expected = json!({"guarantee": options.guarantee, "id": options.id});
        if options.check.is_some() {
            expected["check"] = true.into();
        }
        let cluster = options.cluster.clone().first_port(options.port.map(Into::into));
        Ok(Self { input, expected, cluster, options: run })
    }

    /// Returns the report, and whether each of the plan's faults was hit.
    pub(crate) fn report(&self, plan: &Plan, stop: Option<&AtomicBool>) -> (Report, Vec<bool>) {
        let scenario = self.input.scenario("A run of highwater explore", plan, &self.expected);
        let file = match ScenarioFile::parse("plan.yaml", scenario.draft.to_yaml().as_bytes()) {
            Ok(file) => file,
            Err(mistakes) => {
                return (Report::not_run(Verdict::Error, &mistakes.to_string()), Vec::new());
            }
        };
        let mut options = self.options.clone();
        options.interrupted = stop;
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

    /// Returns the result, and what a run that passed did not check.
    pub(crate) fn trial(&self, plan: &Plan, stop: &AtomicBool) -> (Trial<Evidence>, Vec<String>) {
        let (report, hits) = self.report(plan, Some(stop));
        let recording = report.program.as_ref().and_then(Recording::of);
        let (Some(run), Some(recording)) = (report.program, recording) else {
            return (Trial::Inconclusive(without_position(&report.reason).to_owned()), Vec::new());
        };
        let trial = match recording.explain() {
            Some(explanation) => Trial::Failed(Failure {
                kind: explanation.kind,
                cause: explanation.cause,
                hits,
                assumes_idle: run.instances.iter().any(|instance| instance.was_stopped),
                evidence: Evidence { explanation, run },
            }),
            None if hits.is_empty() && recording.comparison.end == End::Failed => {
                Trial::Inconclusive("the program exited with an error".to_owned())
            }
            None if hits.contains(&false) => Trial::NotHit,
            None => return (Trial::Passed, recording.comparison.not_checked),
        };
        (trial, Vec::new())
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
