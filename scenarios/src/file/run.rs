//! Prepares a run of a file, and collects its results.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Instant, SystemTime};

use anyhow::{Result, ensure};
use testkit::harness::{Harness, Host};
use testkit::model::{Action, BackendKind, NodeId};
use testkit::real::{Cluster, ClusterBuilder};

use super::data::Data;
use super::mistake::printable;
use super::report::{Finished, ProgramRun, Report};
use super::session::{RunState, Session};
use super::{ScenarioFile, Step, StepAction, UserCommand};
use crate::application::command::{describe, shell};
use crate::application::instances::Instances;
use crate::application::secrets::Secrets;
use crate::application::supervision::all_entries;
use crate::runner::{Heading, Runner, Transcript};

/// What accompanies a run on real nodes.
#[derive(Clone, Debug, Default)]
#[non_exhaustive]
pub struct RunOptions<'a> {
    /// The program to run against the cluster.
    pub command: Option<UserCommand>,
    /// Setting this flag fails the run promptly, so that the caller can clean up.
    pub interrupted: Option<&'a AtomicBool>,
    /// A shell command that checks the program's effects outside Kafka, once it has ended.
    pub check: Option<String>,
    /// A shell command that undoes those effects, before the run.
    pub reset: Option<String>,
    /// Whether the program's output goes to the [`Report`] instead of this process's own.
    pub captures_output: bool,
    /// What is masked in the commands' output, besides the secrets in their environment and arguments.
    #[doc(hidden)]
    pub further_secrets: Secrets,
    pub(super) data: Option<Arc<Data>>,
    pub(super) is_search: bool,
    pub(super) deadline: Option<Instant>,
    /// Whether the faults that follow a `supervise` step are skipped if the program has stalled.
    pub(crate) spares_stalled: bool,
}

impl RunOptions<'_> {
    /// All that is masked in the commands' output.
    #[doc(hidden)]
    pub fn secrets(&self) -> Secrets {
        let mut secrets = self.further_secrets.clone();
        secrets.add_environment();
        let helpers = self.check.iter().chain(&self.reset).map(|script| shell(script));
        for words in self.command.iter().flat_map(UserCommand::command_lines).chain(helpers) {
            secrets.add_command(&words);
        }
        secrets
    }

    pub(crate) fn check_interruption(&self) -> Result<()> {
        let is_set = |flag: &AtomicBool| flag.load(Ordering::SeqCst);
        ensure!(!self.interrupted.is_some_and(is_set), "interrupted");
        ensure!(self.deadline.is_none_or(|at| Instant::now() < at), "the time ran out");
        Ok(())
    }
}

impl ScenarioFile {
    /// Creates the topics and runs the steps on a cluster that was started for this file, passing
    /// each transcript line to `listener`.
    ///
    /// # Errors
    /// Fails with [`super::Mistakes`] if the backend cannot run the file. If a step fails, the error
    /// can be downcast to [`crate::Failure`].
    pub fn run_on(
        &self,
        cluster: &mut Harness<impl Host>,
        options: &RunOptions<'_>,
        listener: &mut dyn FnMut(&str),
    ) -> Result<Transcript> {
        self.execute(cluster, options, &mut RunState::default(), listener)?.result
    }

    /// Like [`ScenarioFile::run_on`], but returns a verdict that names what the run did not check.
    pub fn report_on(
        &self,
        cluster: &mut Harness<impl Host>,
        options: &RunOptions<'_>,
        listener: &mut dyn FnMut(&str),
    ) -> Report {
        let mut state = RunState::default();
        let report = Report::of(self.execute(cluster, options, &mut state, listener));
        let program = state.instances.map(|instances| {
            let (journal, dropped_entries) =
                instances.journal.as_ref().map(all_entries).unwrap_or_default();
            let age = instances.journal.as_ref().map(|journal| journal.now());
            let (results, lifetimes) = instances.results();
            ProgramRun {
                journal_origin: age.and_then(|age| SystemTime::now().checked_sub(age)),
                journal,
                dropped_entries,
                instances: results,
                lifetimes,
                long_faults: state.injected.long_faults(),
                was_reachable: !state.injected.may_have_refused,
                output: state.output,
                awaited: state.awaited,
                outsiders: instances.launcher.outsiders(),
                snapshot: cluster.snapshot(false).ok(),
            }
        });
        Report { faults: state.injected.client_faults, program, ..report }
    }

    /// Like [`ScenarioFile::report_on`], on new Highwater nodes whose addresses the command receives.
    /// `builder` selects how they are run.
    pub fn report_real(
        &self,
        builder: ClusterBuilder,
        options: &RunOptions<'_>,
        listener: &mut dyn FnMut(&str),
    ) -> Report {
        let reads_events = |step: &Step| matches!(step.action, StepAction::Events(_));
        let is_traced = !options.is_search || self.steps_on(BackendKind::Real).any(reads_events);
        let start = if is_traced { Harness::real } else { Harness::untraced };
        let cluster = start(&self.cluster, builder);
        self.report_on_new(cluster, Cluster::bootstrap, options, listener)
    }

    /// Like [`ScenarioFile::report_on`], on a cluster whose addresses the command receives.
    pub(crate) fn report_on_new<H: Host>(
        &self,
        cluster: Result<Harness<H>>,
        bootstrap: fn(&H) -> String,
        options: &RunOptions<'_>,
        listener: &mut dyn FnMut(&str),
    ) -> Report {
        let mut cluster = match cluster {
            Ok(cluster) => cluster,
            Err(error) => return Report::error(&error),
        };
        let command =
            options.command.clone().map(|it| it.with_bootstrap(bootstrap(cluster.host())));
        self.report_on(&mut cluster, &RunOptions { command, ..options.clone() }, listener)
    }

    fn execute(
        &self,
        cluster: &mut Harness<impl Host>,
        options: &RunOptions<'_>,
        state: &mut RunState,
        listener: &mut dyn FnMut(&str),
    ) -> Result<Finished> {
        let kind = cluster.kind();
        ensure!(
            options.command.is_none() || kind != BackendKind::Simulated,
            "a command cannot connect to a simulated cluster; use a real backend"
        );
        ensure!(self.variants.is_empty(), "the file has variants; run each of its `runs()`");
        self.check_backend(kind, options.command.is_some())?;
        let needs_data = self.steps_on(kind).any(|step| match &step.action {
            StepAction::Output(output) => output.stored,
            action => matches!(action, StepAction::StoredInput(_) | StepAction::StreamInput(_)),
        });
        state.data = match &options.data {
            None if needs_data => Arc::new(Data::beside(self.origin())?),
            data => data.clone().unwrap_or_default(),
        };
        state.instances = self.prepare_program(cluster, options)?;
        let rules: Vec<String> = self.rules.iter().map(|rule| printable(rule)).collect();
        let heading = Heading {
            name: &printable(&self.name),
            full_name: None,
            title: &match &self.variant {
                Some(variant) => format!("{} ({variant})", printable(&self.title)),
                None => printable(&self.title),
            },
            rules: &rules.iter().map(String::as_str).collect::<Vec<_>>(),
            columns: &self.columns(),
        };
        Ok(Runner::run_with(&heading, cluster, false, listener, &mut |runner| {
            runner.is_search = options.is_search;
            runner.has_program |= options.command.is_some();
            if let Some(notice) = self.cluster.ignored_notice(kind) {
                runner.line(&notice);
            }
            runner.cluster.continue_after_violations(self.expect_violation);
            self.create_topics(runner)?;
            Session::run(self, runner, options, state)?;
            self.report_violation(runner)
        }))
    }

    /// Checks that an invariant was violated if and only if the file expects that.
    fn report_violation(&self, runner: &mut Runner<'_>) -> Result<()> {
        let Some(simulation) = runner.cluster.host().simulation() else {
            let omission = "not checked: the invariants, because of `expect_violation`";
            runner.omissions.extend(self.expect_violation.then(|| omission.to_owned()));
            return Ok(());
        };
        self.check_violations(simulation)?;
        match simulation.violations().first().map(|it| format!("ok: violated {it}")) {
            Some(line) => runner.report(&printable(&line), ()),
            None => Ok(()),
        }
    }

    /// Starts the journal and runs the `--reset` command, if there is a program.
    fn prepare_program(
        &self,
        cluster: &mut Harness<impl Host>,
        options: &RunOptions<'_>,
    ) -> Result<Option<Instances>> {
        let kind = cluster.kind();
        ensure!(
            options.check.is_some() || !self.needs_check(kind),
            "`expect-output` has `check: true`; pass the command with --check"
        );
        let Some(command) = options.command.clone() else {
            let is_unused = options.check.is_none() && options.reset.is_none();
            ensure!(is_unused, "--check and --reset need a program; add `-- COMMAND`");
            return Ok(None);
        };
        self.check_application(kind, &command)?;
        let journal = match cluster.start_journal() {
            Err(error) if self.steps_on(kind).any(Step::expects_output) => return Err(error),
            journal => journal.ok(),
        };
        let instances =
            Instances::new(command, options.secrets(), options.captures_output, journal)?;
        if let Some(script) = &options.reset {
            let (status, output) =
                instances.launcher.run(("reset", script), &|| options.check_interruption())?;
            let output: String = output.lines().map(|it| format!("\n{}", printable(it))).collect();
            ensure!(status.success(), "the --reset command {}{output}", describe(status));
        }
        Ok(Some(instances))
    }

    /// Checks that the run has the services and the workload that the steps refer to. A fault that
    /// is aimed at a missing service would never hit, and the run would pass.
    fn check_application(&self, kind: BackendKind, command: &UserCommand) -> Result<()> {
        let aimed = self.steps_on(kind).filter_map(|step| match &step.action {
            StepAction::Trigger(trigger) => trigger.pause.service.as_ref(),
            StepAction::Cluster(Action::ClientFault(fault)) => fault.service.as_ref(),
            _ => None,
        });
        for name in self.services.iter().chain(aimed) {
            let name_text = printable(name);
            ensure!(
                command.service_names().any(|given| given == name),
                "the file needs the service {name_text}; pass --service {name_text}=COMMAND"
            );
        }
        let mut steps = self.steps_on(kind);
        let needs_workload =
            steps.any(|it| matches!(&it.action, StepAction::Output(it) if it.workload || it.acked));
        ensure!(
            command.workload.is_some() || !needs_workload,
            "`expect-output` needs a workload; pass the command with --workload"
        );
        Ok(())
    }

    /// The number of triggers and client faults that the file starts with. They are in place before
    /// the command starts by itself.
    pub(super) fn leading_faults(&self, backend: BackendKind) -> usize {
        self.steps.iter().take_while(|step| step.is_fault() || !step.runs_on(backend)).count()
    }

    /// Describes the steps whose `only` excludes `backend`.
    pub(super) fn skipped_steps(&self, backend: BackendKind) -> Option<String> {
        let nested = self.steps_on(backend).flat_map(Step::nested);
        let mut skipped = self.steps.iter().chain(nested).filter(|step| !step.runs_on(backend));
        let (line, others) = (skipped.next()?.line(), skipped.count());
        let others = if others > 0 { format!(" and {others} more") } else { String::new() };
        Some(format!("not run: the step on line {line}{others}, because of `only`"))
    }

    /// The brokers that get a transcript column: those with a replica, or all if any replicas are
    /// assigned automatically.
    pub(crate) fn columns(&self) -> Vec<NodeId> {
        let created = self.actions().filter_map(|action| match action {
            Action::CreateTopic(topic) => Some(topic),
            _ => None,
        });
        let (mut columns, brokers) = (Vec::new(), self.cluster.topology().broker_ids());
        for topic in self.topics.iter().chain(created) {
            match &topic.replicas {
                Some(replicas) => columns.extend(replicas.concat()),
                None => columns.extend(&brokers),
            }
        }
        for action in self.actions() {
            match action {
                Action::Reassign(reassign) => columns.extend(&reassign.replicas),
                Action::RunTask(task) => columns.extend(task.replicas.iter().flatten()),
                _ => {}
            }
        }
        // A reference's placeholder is no broker.
        columns.retain(|node| brokers.contains(node));
        if columns.is_empty() { brokers } else { columns }
    }

    fn create_topics(&self, runner: &mut Runner<'_>) -> Result<()> {
        for topic in &self.topics {
            runner.perform(&Action::CreateTopic(topic.clone()), None)?;
        }
        Ok(())
    }

    /// Runs the steps, once the topics exist.
    pub(crate) fn run_steps(
        &self,
        runner: &mut Runner<'_>,
        options: &RunOptions<'_>,
    ) -> Result<()> {
        runner.cluster.continue_after_violations(self.expect_violation);
        Session::run(self, runner, options, &mut RunState::default())?;
        if self.expect_violation { self.report_violation(runner) } else { Ok(()) }
    }
}
