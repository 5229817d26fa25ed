//! The steps that start, signal and await the instances of the user's program, and its check.

use std::process::ExitStatus;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use testkit::model::internal::program_calls;
use testkit::model::journal::{Entry, Event};

use super::command::{POLL_INTERVAL, describe, stopped_cleanly};
use super::instances::{GRACE_PERIOD, Instances, label};
use super::supervision;
use crate::file::session::Session;
use crate::file::{CommandStep, MAIN_INSTANCE, WaitForCommand, printable};
use crate::output::{CheckResult, count};

/// The longest time for a broker to report which request a trigger has paused.
const REPORT_TIMEOUT: Duration = Duration::from_secs(2);
/// The time between two searches of the journal for an instance's request.
const REQUEST_POLL_INTERVAL: Duration = Duration::from_millis(100);

impl Session<'_, '_> {
    pub(crate) fn instances(&mut self) -> Result<&mut Instances> {
        self.state.instances.as_mut().context("this step needs `--real -- COMMAND`")
    }

    pub(crate) fn is_application(&self) -> bool {
        self.state.instances.as_ref().is_some_and(|it| it.command().is_application())
    }

    pub(crate) fn run_command(&mut self, step: &CommandStep, note: Option<&str>) -> Result<()> {
        self.targets(step)?.iter().try_for_each(|name| self.run_on_instance(step, name, note))
    }

    fn run_on_instance(
        &mut self,
        step: &CommandStep,
        name: &str,
        note: Option<&str>,
    ) -> Result<()> {
        let verb = match step {
            CommandStep::Start | CommandStep::StartNamed(_) => "start",
            CommandStep::Stop | CommandStep::StopNamed(_) => "stop",
            CommandStep::Wait(_) => "wait for",
            CommandStep::Kill(_) => "kill",
            CommandStep::Freeze(_) => "freeze",
            CommandStep::Thaw(_) => "thaw",
            CommandStep::Terminate(_) => "terminate",
            CommandStep::Await(_) => "wait for the first request of",
        };
        self.runner.step(note.unwrap_or(&format!("{verb} {}", label(name))))?;
        let instances = self.instances()?;
        if matches!(step, CommandStep::Kill(_) | CommandStep::Freeze(_) | CommandStep::Terminate(_))
        {
            instances.named(name)?.check_reach()?;
        }
        match step {
            CommandStep::Start | CommandStep::StartNamed(_) => instances.start(name),
            CommandStep::Stop | CommandStep::StopNamed(_) => self.stop_command(name),
            CommandStep::Wait(wait) => self.wait_for_command(name, wait),
            CommandStep::Await(_) => self.await_request(name),
            CommandStep::Kill(_) => instances.named(name)?.kill(),
            CommandStep::Terminate(step) => instances.named(name).map(|it| {
                it.terminate();
                it.termination =
                    it.is_alive().then(|| (Instant::now() + GRACE_PERIOD, step.replace));
            }),
            CommandStep::Freeze(_) | CommandStep::Thaw(_) => {
                let freezes = matches!(step, CommandStep::Freeze(_));
                instances.named(name).map(|it| it.set_frozen(freezes))
            }
        }
    }

    /// The instances that a step acts on. In an application, a step without a name refers to the one
    /// whose request a trigger has paused, and otherwise to all.
    fn targets(&mut self, step: &CommandStep) -> Result<Vec<String>> {
        if step.given_name().is_none() && self.is_application() {
            let all = self.instances()?.regular();
            let paused = self.paused_entry().and_then(|it| it.sender.instance);
            return Ok(paused.map_or(all, |name| vec![name]));
        }
        // Under `expect-output` the main instance is not restarted while another one runs, so that
        // one takes its place.
        let is_open = self.outputs_ahead > 0 && step.given_name().is_none() && !step.is_start();
        let alive: Vec<&str> = self.instances()?.alive().map(|it| &*it.instance.name).collect();
        let successor = alive.first().filter(|_| is_open && !alive.contains(&MAIN_INSTANCE));
        Ok(vec![successor.copied().unwrap_or(step.instance()).to_owned()])
    }

    fn wait_for_command(&mut self, name: &str, wait: &WaitForCommand) -> Result<()> {
        let default = self.instances()?.command().timeout;
        let timeout = wait.timeout_ms.map_or(default, Duration::from_millis);
        let status = self.wait_for_exit(name, timeout)?.with_context(|| {
            format!(
                "{} is still running after {timeout:?}; raise `timeout_ms` or \
                 --command-timeout, or end it with a `stop-command` step",
                label(name)
            )
        })?;
        if !self.instances()?.named(name)?.instance.was_killed {
            self.expect_status(name, status, wait.status)?;
        }
        self.runner.report(&format!("{} {}", label(name), describe(status)), ())
    }

    /// Gives up silently on an instance that sends no request, since it may be a standby.
    fn await_request(&mut self, name: &str) -> Result<()> {
        let deadline = Instant::now() + self.instances()?.command().timeout;
        let journal = self.instances()?.journal.clone();
        let journal = journal.context("this cluster does not record its clients' requests")?;
        loop {
            let mut own = supervision::all_entries(&journal).0;
            own.retain(|it| it.sender.instance.as_deref() == Some(name));
            let start = own.iter().rposition(|it| matches!(it.event, Event::Program { .. }));
            let has_worked =
                program_calls(&own[start.unwrap_or(0)..]).any(|it| it.is_for_group_or_partition());
            let it = self.instances()?.named(name)?;
            if has_worked || !it.is_alive() || it.is_waiting() || Instant::now() >= deadline {
                return Ok(());
            }
            self.sleep(REQUEST_POLL_INTERVAL)?;
        }
    }

    fn stop_command(&mut self, name: &str) -> Result<()> {
        let (label, instances) = (label(name), self.instances()?);
        instances.named(name)?.terminate();
        let timeout = instances.command().timeout;
        let status = self.wait_for_exit(name, timeout)?;
        let status = status.with_context(|| format!("{label} ignored SIGTERM for {timeout:?}"))?;
        let was_killed = self.instances()?.named(name)?.instance.was_killed;
        ensure!(
            stopped_cleanly(status) || was_killed || self.outputs_ahead > 0,
            "after SIGTERM, {label} {}",
            describe(status)
        );
        self.runner.report(&format!("{label} {}", describe(status)), ())
    }

    /// Waits for the latest instance of that name, which a trigger may replace. Returns `None` on
    /// timeout.
    fn wait_for_exit(&mut self, name: &str, timeout: Duration) -> Result<Option<ExitStatus>> {
        let start = Instant::now();
        loop {
            let started = self.instances()?.named(name)?;
            if let Some(status) = started.instance.status {
                started.is_awaited = true;
                return Ok(Some(status));
            }
            if start.elapsed() >= timeout {
                return Ok(None);
            }
            std::thread::sleep(POLL_INTERVAL);
            self.poll()?;
        }
    }

    /// Runs the `--check` command, if there is one.
    pub(crate) fn run_check(&mut self) -> Result<Option<CheckResult>> {
        let options = self.options;
        let Some(script) = &options.check else { return Ok(None) };
        self.runner.step("run the --check command")?;
        let directory = self.instances()?.launcher.output_dir();
        supervision::write_topics(self.runner.cluster, &directory)?;
        let check_interruption = || options.check_interruption();
        let (status, output) =
            self.instances()?.launcher.run(("check", script), &check_interruption)?;
        for line in output.lines() {
            self.runner.line(&format!("   | {}", printable(line)));
        }
        let ended = format!("the --check command {}", describe(status));
        self.runner.report(&ended, Some(CheckResult { passed: status.success(), output }))
    }

    /// Thaws and names an instance that no step has seen end.
    fn unawaited_instance(&mut self) -> Option<String> {
        let all = &mut self.state.instances.as_mut()?.all;
        all.iter_mut().for_each(|it| it.set_frozen(false));
        all.iter().find(|it| !it.is_awaited).map(|it| it.instance.name.clone())
    }

    pub(crate) fn expect_status(&self, name: &str, status: ExitStatus, expected: u8) -> Result<()> {
        ensure!(
            status.code() == Some(expected.into()) || self.outputs_ahead > 0,
            "{} {}; expected status {expected}",
            label(name),
            describe(status)
        );
        Ok(())
    }

    /// The request that the running trigger has paused.
    pub(crate) fn paused_entry(&self) -> Option<Entry> {
        let (id, instances) = self.paused.zip(self.state.instances.as_ref())?;
        let (journal, start) = (instances.journal.as_ref()?, Instant::now());
        while start.elapsed() < REPORT_TIMEOUT {
            let page = journal.read(0);
            let mut entries = page.pending.into_iter().chain(page.entries);
            let hit = entries
                .find(|it| it.request().is_some_and(|it| it.faults.iter().any(|it| it.id == id)));
            if hit.is_some() {
                return hit;
            }
            std::thread::sleep(POLL_INTERVAL);
        }
        None
    }

    /// After the last step, waits for the workload and then stops the services, or else waits for
    /// them to exit.
    pub(crate) fn await_program(&mut self) -> Result<()> {
        if self.state.workload.is_pending() {
            let instances = self.instances()?;
            instances.all.iter_mut().for_each(|it| it.set_frozen(false));
            let (start, timeout) = (Instant::now(), instances.command().timeout);
            while self.state.workload.is_pending() {
                ensure!(
                    start.elapsed() < timeout,
                    "the workload has not ended after {timeout:?}; raise --command-timeout"
                );
                self.sleep(POLL_INTERVAL)?;
            }
        }
        let workload = self.state.workload.result().filter(|_| self.state.output.is_none());
        if let Some((result, acked)) = workload {
            ensure!(result.passed, "the workload failed");
            let records = count(acked.len(), "acknowledged record");
            let omission = format!("not checked: {records}, because no `expect-output` follows");
            self.runner.omissions.extend((!acked.is_empty()).then_some(omission));
        }
        while let Some(name) = self.unawaited_instance() {
            let was_stopped =
                self.instances()?.latest(&name).is_some_and(|it| it.instance.was_stopped);
            let step = match was_stopped || self.state.workload.result().is_some() {
                true => CommandStep::StopNamed(name),
                false => {
                    CommandStep::Wait(WaitForCommand { name: Some(name), ..Default::default() })
                }
            };
            self.run_command(&step, None)?;
        }
        Ok(())
    }
}
