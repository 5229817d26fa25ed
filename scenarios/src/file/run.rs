//! Runs a file's steps, and the user's command next to them.

use std::process::ExitStatus;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use testkit::harness::{Harness, Host};
use testkit::model::action::CreateTopic;
use testkit::model::{Action, BackendKind, Condition, ErrorKind, NodeId, Outcome};

use super::answer::{Checker, Evidence};
use super::command::{POLL_INTERVAL, Running, describe, stopped_cleanly};
use super::mistake::{excerpt, printable};
use super::report::{Finished, Report};
use super::results::Results;
use super::unawaited::Unawaited;
use super::{
    CommandStep, EventStep, ExpectEvents, LessonStep, MAX_WATCHED, ScenarioFile, Step, StepAction,
    UserCommand, partitions_of,
};
use crate::runner::{Heading, Runner, Transcript};

/// The default timeout of a wait on real nodes.
const WAIT_TIMEOUT: Duration = Duration::from_secs(60);
/// A wait on real nodes pauses this often to notice an interruption or a failed command.
const WAIT_SLICE: Duration = Duration::from_millis(250);
/// Real nodes report their events through a file, with a delay.
const EVENT_ATTEMPTS_ON_REAL: usize = 40;
const EVENT_POLL_INTERVAL: Duration = Duration::from_millis(50);

/// What accompanies a run on real nodes.
#[derive(Clone, Debug, Default)]
#[non_exhaustive]
pub struct RunOptions<'a> {
    /// The program to run against the cluster.
    pub command: Option<UserCommand>,
    /// Setting this flag fails the run promptly, so that the caller can clean up.
    pub interrupted: Option<&'a AtomicBool>,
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
        self.execute(cluster, options, listener)?.result
    }

    /// Like [`ScenarioFile::run_on`], but returns a verdict that names what the run did not check.
    pub fn report_on(
        &self,
        cluster: &mut Harness<impl Host>,
        options: &RunOptions<'_>,
        listener: &mut dyn FnMut(&str),
    ) -> Report {
        Report::of(self.execute(cluster, options, listener))
    }

    fn execute(
        &self,
        cluster: &mut Harness<impl Host>,
        options: &RunOptions<'_>,
        listener: &mut dyn FnMut(&str),
    ) -> Result<Finished> {
        let kind = cluster.kind();
        ensure!(
            options.command.is_none() || kind != BackendKind::Simulated,
            "a command cannot connect to a simulated cluster; use a real backend"
        );
        ensure!(self.variants.is_empty(), "the file has variants; run each of its `runs()`");
        self.check_backend(kind, options.command.is_some())?;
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
            if let Some(notice) = self.cluster.ignored_notice(kind) {
                runner.line(&notice);
            }
            self.create_topics(runner)?;
            self.run_steps(runner, options)?;
            let Some(simulation) = runner.cluster.host().simulation() else { return Ok(()) };
            self.check_violations(simulation)?;
            match simulation.violations().first().map(|it| format!("ok: violated {it}")) {
                Some(line) => runner.report(&printable(&line), ()),
                None => Ok(()),
            }
        }))
    }

    /// Describes the steps whose `only` excludes `backend`.
    fn skipped_steps(&self, backend: BackendKind) -> Option<String> {
        let mut skipped = self.steps.iter().filter(|step| !step.runs_on(backend));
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
        let mut columns = Vec::new();
        for topic in self.topics.iter().chain(created) {
            match &topic.replicas {
                Some(replicas) => columns.extend(replicas.concat()),
                None => columns.extend(self.cluster.broker_ids()),
            }
        }
        for action in self.actions() {
            if let Action::Reassign(reassign) = action {
                columns.extend(&reassign.replicas);
            }
        }
        // A reference's placeholder is no broker.
        columns.retain(|node| self.cluster.broker_ids().contains(node));
        if columns.is_empty() { self.cluster.broker_ids().collect() } else { columns }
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
        let backend = runner.kind();
        runner.omissions.extend(self.skipped_steps(backend));
        let steps: Vec<&Step> = self.steps.iter().filter(|step| step.runs_on(backend)).collect();
        let mut session = Session {
            runner,
            options,
            running: None,
            ahead: &steps,
            watched: 0,
            mark: 0,
            checker: Checker::default(),
            results: Results::default(),
        };
        for topic in &self.topics {
            session.watch(topic);
        }
        if options.command.is_some() && !self.starts_command(backend) {
            session.start_command(None)?;
        }
        let mut unawaited = Unawaited::default();
        for (index, step) in steps.iter().enumerate() {
            session.ahead = &steps[index..];
            if let Err(error) = session.run_step(step) {
                let position = format!("{}:{}", printable(self.origin()), step.line());
                let (text, _) = excerpt(&self.source, step.position);
                session.runner.line(&format!("   at {position}: {}", text.trim_start()));
                return Err(error.context(position));
            }
            unawaited.after_step(step, session.runner.cluster.engine());
        }
        session.runner.omissions.extend(unawaited.omissions());
        session.ahead = &[];
        if session.running.is_some() {
            session.wait_for_command(0, None, None)?;
        }
        Ok(())
    }
}

/// The state of a run between steps.
struct Session<'s, 'r> {
    runner: &'s mut Runner<'r>,
    options: &'s RunOptions<'s>,
    /// The user's command, until a step has seen it end.
    running: Option<Running>,
    /// The current step and those after it.
    ahead: &'s [&'s Step],
    watched: usize,
    /// The position in the event stream of the last `mark` step.
    mark: usize,
    checker: Checker,
    results: Results,
}

impl Session<'_, '_> {
    fn run_step(&mut self, step: &Step) -> Result<()> {
        self.check_health()?;
        let note = step.note.as_deref().map(printable);
        let note = note.as_deref();
        let is_supervised = self.options.interrupted.is_some() || self.running.is_some();
        match &self.results.bind(step)? {
            StepAction::Cluster(Action::Wait(condition)) if is_supervised => {
                self.wait(condition, note).map(|outcome| self.results.record(step, &outcome))
            }
            StepAction::Cluster(action @ Action::Sleep(ms)) if is_supervised => {
                self.runner.step(note.unwrap_or(&action.to_string()))?;
                self.sleep(Duration::from_millis(*ms))
            }
            StepAction::Cluster(action) => {
                let outcome = self.runner.perform(action, note)?;
                self.checker.on_outcome(action, &outcome);
                self.results.record(step, &outcome);
                if let (Action::CreateTopic(topic), None) = (action, &outcome.error) {
                    self.watch(topic);
                }
                Ok(())
            }
            StepAction::Events(EventStep::Mark) => self.runner.mark().map(|mark| self.mark = mark),
            StepAction::Events(EventStep::Expect(expected)) => self.expect_events(expected, note),
            StepAction::Lesson(step) => self.narrate(step),
            StepAction::Command(CommandStep::Start) => self.start_command(note),
            StepAction::Command(CommandStep::Wait(wait)) => {
                self.wait_for_command(wait.status, wait.timeout_ms, note)
            }
            StepAction::Command(CommandStep::Stop) => self.stop_command(note),
        }
    }

    /// Compares the events since the last `mark` with the expected ones.
    fn expect_events(&mut self, expected: &ExpectEvents, note: Option<&str>) -> Result<()> {
        let (runner, names) = (&mut *self.runner, expected.kind_names());
        let kinds: Vec<&str> = names.iter().map(String::as_str).collect();
        let (subject, events) = expected.describe();
        let what = note.map_or_else(|| printable(&format!("{subject}: {events}")), String::from);
        let is_simulated = runner.kind() == BackendKind::Simulated;
        let mut attempts = if is_simulated { 1 } else { EVENT_ATTEMPTS_ON_REAL };
        loop {
            let actual = runner.events_since(self.mark, expected.node.unwrap_or(0), &kinds)?;
            let Err(error) = expected.compare(&actual) else { return runner.assert(&what, true) };
            attempts -= 1;
            if attempts == 0 {
                runner.line(&format!("   FAILED: {what}"));
                return Err(error);
            }
            runner.cluster.drive(|driver| driver.sleep(EVENT_POLL_INTERVAL))?;
        }
    }

    /// Prints a lesson's text as comments, and checks its answers as assertions.
    fn narrate(&mut self, step: &LessonStep) -> Result<()> {
        let text = match step {
            LessonStep::Explain(text) => text,
            LessonStep::Predict(question) => {
                self.checker.ask(question);
                &question.question
            }
            LessonStep::Reveal(text) => {
                let cluster = &mut *self.runner.cluster;
                let (snapshot, engine) = (cluster.snapshot(true)?, cluster.engine().clone());
                let read = &mut |action: &Action| cluster.perform(action);
                let answer = self.checker.reveal(&mut Evidence { snapshot, engine, read })?;
                self.runner.assert(&answer.observed, true)?;
                text
            }
            LessonStep::Panel(_) => return Ok(()),
        };
        text.lines().try_for_each(|line| self.runner.report(&format!("# {line}"), ()))
    }

    fn watch(&mut self, topic: &CreateTopic) {
        for partition in partitions_of(topic).take(MAX_WATCHED - self.watched) {
            self.runner.watch(&topic.topic, partition);
            self.watched += 1;
        }
    }

    /// Fails if the run was interrupted, or the command has exited with a status that the steps do
    /// not expect.
    fn check_health(&mut self) -> Result<()> {
        self.check_interruption()?;
        let Some(status) = self.command_status()? else { return Ok(()) };
        let next = self.ahead.iter().find_map(|step| match &step.action {
            StepAction::Command(command) => Some(command),
            _ => None,
        });
        expect_status(
            status,
            if let Some(CommandStep::Wait(wait)) = next { wait.status } else { 0 },
        )
    }

    fn check_interruption(&self) -> Result<()> {
        let is_set = |flag: &AtomicBool| flag.load(Ordering::SeqCst);
        ensure!(!self.options.interrupted.is_some_and(is_set), "interrupted");
        Ok(())
    }

    fn command_status(&mut self) -> Result<Option<ExitStatus>> {
        self.running.as_mut().map_or(Ok(None), Running::status)
    }

    fn sleep(&mut self, time: Duration) -> Result<()> {
        let end = Instant::now() + time;
        while let Some(left) = end.checked_duration_since(Instant::now()) {
            self.runner.cluster.drive(|driver| driver.sleep(left.min(POLL_INTERVAL)))?;
            self.check_health()?;
        }
        Ok(())
    }

    fn wait(&mut self, condition: &Condition, note: Option<&str>) -> Result<Outcome> {
        let timeout = condition.timeout_ms.map_or(WAIT_TIMEOUT, Duration::from_millis);
        let start = Instant::now();
        let slice = WAIT_SLICE.min(timeout);
        let mut shortened = condition.clone();
        shortened.timeout_ms = Some(slice.as_millis() as u64);
        let action = Action::Wait(shortened);
        loop {
            match self.runner.cluster.perform(&action) {
                Ok(outcome) => {
                    self.runner.omissions.extend(outcome.warning.clone());
                    let what = note.map_or_else(|| condition.to_string(), String::from);
                    return self.runner.report(&format!("now {what}"), outcome);
                }
                Err(error) if error.kind != ErrorKind::Timeout => return Err(error.into()),
                Err(error) => {
                    let state = error.message.split_once("; last state: ").map(|(_, state)| state);
                    let state = state.unwrap_or(&error.message);
                    let what = format!("waiting for {condition}; last state: {state}");
                    ensure!(start.elapsed() < timeout, "timed out after {timeout:?} {what}");
                    self.check_health()?;
                }
            }
        }
    }

    fn command(&self) -> Result<&UserCommand> {
        self.options.command.as_ref().context("this step needs `--real -- COMMAND`")
    }

    fn start_command(&mut self, note: Option<&str>) -> Result<()> {
        self.runner.step(note.unwrap_or("start the command"))?;
        self.running = Some(self.command()?.spawn()?);
        Ok(())
    }

    fn wait_for_command(
        &mut self,
        expected: u8,
        timeout_ms: Option<u64>,
        note: Option<&str>,
    ) -> Result<()> {
        self.runner.step(note.unwrap_or("wait for the command"))?;
        let timeout = timeout_ms.map_or(self.command()?.timeout, Duration::from_millis);
        let status = self.wait_for_exit(timeout)?.with_context(|| {
            format!(
                "the command is still running after {timeout:?}; raise `timeout_ms` or \
                 --command-timeout, or end it with a `stop-command` step"
            )
        })?;
        expect_status(status, expected)?;
        self.runner.report(&format!("the command {}", describe(status)), ())
    }

    fn stop_command(&mut self, note: Option<&str>) -> Result<()> {
        self.runner.step(note.unwrap_or("stop the command"))?;
        self.running.iter().for_each(Running::terminate);
        let timeout = self.command()?.timeout;
        let status = self.wait_for_exit(timeout)?;
        let status =
            status.with_context(|| format!("the command ignored SIGTERM for {timeout:?}"))?;
        ensure!(stopped_cleanly(status), "after SIGTERM, the command {}", describe(status));
        self.runner.report(&format!("the command {}", describe(status)), ())
    }

    /// Returns `None` on timeout.
    fn wait_for_exit(&mut self, timeout: Duration) -> Result<Option<ExitStatus>> {
        let start = Instant::now();
        loop {
            if let Some(status) = self.command_status()? {
                self.running = None;
                return Ok(Some(status));
            }
            if start.elapsed() >= timeout {
                return Ok(None);
            }
            self.check_interruption()?;
            std::thread::sleep(POLL_INTERVAL);
        }
    }
}

fn expect_status(status: ExitStatus, expected: u8) -> Result<()> {
    ensure!(
        status.code() == Some(expected.into()),
        "the command {}; expected status {expected}",
        describe(status)
    );
    Ok(())
}
