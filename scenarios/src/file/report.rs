//! The verdict of a scenario's run, with what it did not cover.

use anyhow::Result;
use testkit::harness::{Harness, Host};
use testkit::model::Tally;
use testkit::model::journal::Entry;

use super::{FaultUse, Instance, OutputCheck};
use crate::{Failure, Runner, ScenarioSpec, Transcript};

/// How an omission starts if a run does not show that committed records survived.
pub const DURABILITY_UNCHECKED: &str = "not checked: the durability of committed records";

/// Whether a scenario passed.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
#[non_exhaustive]
pub enum Verdict {
    /// Every step that ran succeeded, and no invariant was violated unexpectedly.
    Passed,
    /// A step, the command or an invariant failed.
    Failed,
    /// The scenario is invalid or cannot run on the backend, or the cluster did not start.
    Error,
    /// The caller chose not to run it.
    Skipped,
}

/// The result of [`ScenarioFile::report_on`](crate::file::ScenarioFile::report_on) or
/// [`ScenarioSpec::report_on`].
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct Report {
    /// Whether the scenario passed.
    pub verdict: Verdict,
    /// The reason for any verdict but [`Verdict::Passed`].
    pub reason: String,
    /// The transcript, up to and including the result line.
    pub transcript: String,
    /// The closing count of the scenario's own writes, if the logs could be read.
    pub tally: Option<Tally>,
    /// What a pass does not cover, one line each. Empty for any other verdict.
    pub omissions: Vec<String>,
    /// A file's triggers and client faults, in the order in which they were injected.
    pub faults: Vec<FaultUse>,
    /// What the user's program did, if there is one.
    pub program: Option<ProgramRun>,
}

/// The part of a [`Report`] that is about the user's program.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct ProgramRun {
    /// The client journal, followed by the requests that had not completed.
    pub journal: Vec<Entry>,
    /// The number of entries that the journal lacks.
    pub dropped_entries: u64,
    /// The program's instances, in the order of their starts.
    pub instances: Vec<Instance>,
    /// The result of the last `expect-output` step that reached its comparison.
    pub output: Option<OutputCheck>,
    pub(crate) lifetimes: Vec<crate::internal::Lifetime>,
    pub(crate) long_faults: Vec<u64>,
    pub(crate) was_reachable: bool,
    pub(crate) awaited: Vec<(std::time::Duration, usize)>,
    pub(crate) outsiders: std::collections::BTreeSet<String>,
    pub(crate) snapshot: Option<testkit::model::Snapshot>,
    pub(crate) journal_origin: Option<std::time::SystemTime>,
}

/// A run that has ended.
pub(crate) struct Finished {
    /// The error has a [`Failure`] as its context.
    pub(crate) result: Result<Transcript>,
    pub(crate) tally: Option<Tally>,
    pub(crate) omissions: Vec<String>,
}

impl Report {
    /// The report of a scenario that did not run.
    pub fn not_run(verdict: Verdict, reason: &str) -> Self {
        let (reason, transcript) = (reason.to_owned(), String::new());
        Self {
            verdict,
            reason,
            transcript,
            tally: None,
            omissions: Vec::new(),
            faults: Vec::new(),
            program: None,
        }
    }

    /// The report of a scenario that `error` prevented from running.
    pub fn error(error: &anyhow::Error) -> Self {
        Self::not_run(Verdict::Error, &testkit::real::error_chain(&**error))
    }

    pub(crate) fn of(run: Result<Finished>) -> Self {
        let Finished { result, tally, omissions } = match run {
            Ok(finished) => finished,
            Err(error) => return Self::error(&error),
        };
        match result {
            Ok(Transcript { text: transcript, .. }) => {
                Self { transcript, tally, omissions, ..Self::not_run(Verdict::Passed, "") }
            }
            Err(error) => {
                // The outermost context is the transcript.
                let transcript = error.downcast_ref::<Failure>().map(|it| it.text.clone());
                let causes: Vec<String> = error.chain().skip(1).map(ToString::to_string).collect();
                let failed = Self::not_run(Verdict::Failed, &causes.join(": "));
                Self { transcript: transcript.unwrap_or_default(), tally, ..failed }
            }
        }
    }
}

impl ScenarioSpec {
    /// Like [`ScenarioSpec::run_on`], but returns a verdict that names what the run did not check.
    pub fn report_on(
        &self,
        cluster: &mut Harness<impl Host>,
        listener: &mut dyn FnMut(&str),
    ) -> Report {
        let prepare = &mut |runner: &mut Runner<'_>| self.create_topics(runner);
        let supported = self.check_backend(cluster.kind());
        Report::of(supported.map(|()| Runner::execute(self, cluster, false, listener, prepare)))
    }
}

#[cfg(test)]
mod tests;
