//! The instances of the user's program in one run.

use std::process::ExitStatus;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use rustix::process::Signal;
use tempfile::TempDir;
use testkit::model::journal::{Event, Journal, ProgramChange};

use super::command::{POLL_INTERVAL, Process};
use super::mistake::quoted;
use super::{MAIN_INSTANCE, UserCommand};

/// The time between SIGTERM and SIGKILL when a scenario fails or is interrupted.
const ABORT_TIMEOUT: Duration = Duration::from_secs(2);

/// One start of the user's program.
#[derive(Clone, PartialEq, Eq, Debug)]
#[non_exhaustive]
pub struct Instance {
    /// The name from `start-command`. A restart keeps it.
    pub name: String,
    /// How it ended, or `None` while it is running.
    pub status: Option<ExitStatus>,
    /// Whether a `kill-command` step ended it.
    pub was_killed: bool,
    /// Whether it was sent SIGTERM.
    pub was_stopped: bool,
    /// The end of its standard output and error, if they were captured.
    pub output: String,
}

/// An instance and its process.
#[derive(Debug)]
pub(super) struct Started {
    pub(super) instance: Instance,
    pub(super) is_frozen: bool,
    /// Whether a step has accounted for its exit.
    pub(super) is_awaited: bool,
    process: Process,
    journal: Option<Journal>,
}

impl Started {
    pub(super) fn is_alive(&self) -> bool {
        self.instance.status.is_none()
    }

    pub(super) fn kill(&mut self) -> Result<()> {
        self.reap()?;
        if self.is_alive() {
            self.instance.status = Some(self.process.kill()?);
            (self.instance.was_killed, self.is_awaited) = (true, true);
            self.record(ProgramChange::Killed);
        }
        Ok(())
    }

    pub(super) fn set_frozen(&mut self, is_frozen: bool) {
        if self.is_alive() && is_frozen != self.is_frozen {
            self.record(if is_frozen { ProgramChange::Frozen } else { ProgramChange::Thawed });
            self.process.signal(if is_frozen { Signal::STOP } else { Signal::CONT });
            self.is_frozen = is_frozen;
        }
    }

    /// Sends SIGTERM, once. A frozen instance is thawed, so that it can handle the signal.
    pub(super) fn terminate(&mut self) {
        if self.is_alive() && !self.instance.was_stopped {
            self.record(ProgramChange::Stopped);
            self.process.signal(Signal::TERM);
            self.instance.was_stopped = true;
        }
        self.set_frozen(false);
    }

    /// Notices an exit.
    fn reap(&mut self) -> Result<()> {
        if !self.is_alive() {
            return Ok(());
        }
        self.instance.status = self.process.status()?;
        if let Some(status) = self.instance.status {
            self.record(ProgramChange::Exited { status: status.code() });
        }
        Ok(())
    }

    fn record(&self, change: ProgramChange) {
        if let Some(journal) = &self.journal {
            journal.add(Event::Program { name: self.instance.name.clone(), change });
        }
    }
}

/// The user's program. Dropping it kills every instance.
#[derive(Debug)]
pub(super) struct Instances {
    /// In the order of their starts.
    pub(super) all: Vec<Started>,
    pub(super) command: UserCommand,
    captures_output: bool,
    /// `None` on Apache Kafka.
    pub(super) journal: Option<Journal>,
    run_dir: TempDir,
}

impl Instances {
    pub(super) fn new(
        command: UserCommand,
        captures_output: bool,
        journal: Option<Journal>,
    ) -> Result<Self> {
        let run_dir = TempDir::with_prefix("highwater-run-");
        let run_dir = run_dir.context("cannot create the command's temporary directory")?;
        Ok(Self { all: Vec::new(), command, captures_output, journal, run_dir })
    }

    pub(super) fn start(&mut self, name: &str) -> Result<()> {
        self.reap()?;
        ensure!(
            !self.alive().any(|it| it.instance.name == name),
            "{} is already running; stop it first, or give this instance another `name`",
            label(name)
        );
        // Later steps with this name refer to the new instance.
        self.all.iter_mut().for_each(|it| it.is_awaited |= it.instance.name == name);
        let (name, output) = (name.to_owned(), String::new());
        let started = Started {
            instance: Instance {
                name,
                status: None,
                was_killed: false,
                was_stopped: false,
                output,
            },
            is_frozen: false,
            is_awaited: false,
            process: self.command.spawn(self.run_dir.path(), self.captures_output)?,
            journal: self.journal.clone(),
        };
        started.record(ProgramChange::Started);
        self.all.push(started);
        Ok(())
    }

    /// The latest instance with this name.
    pub(super) fn named(&mut self, name: &str) -> Result<&mut Started> {
        let latest = self.all.iter_mut().rfind(|it| it.instance.name == name);
        latest.with_context(|| format!("{} has not been started", label(name)))
    }

    pub(super) fn alive(&self) -> impl Iterator<Item = &Started> {
        self.all.iter().filter(|it| it.is_alive())
    }

    pub(super) fn is_busy(&self) -> bool {
        self.alive().any(|it| it.process.is_busy())
    }

    /// Notices the instances that have exited.
    pub(super) fn reap(&mut self) -> Result<()> {
        self.all.iter_mut().try_for_each(Started::reap)
    }

    /// Ends the instances that have ignored SIGTERM.
    pub(super) fn kill_remaining(&mut self) {
        for started in self.all.iter_mut().filter(|it| it.is_alive()) {
            // The instance is reported without a status if it cannot be reaped.
            if started.process.kill().is_ok() {
                let _ = started.reap();
            }
        }
    }

    /// Runs `--check` or `--reset`, and returns its status and output.
    pub(super) fn run_shell(
        &self,
        (option, script): (&str, &str),
        check_interruption: &dyn Fn() -> Result<()>,
    ) -> Result<(ExitStatus, String)> {
        let mut process = self.command.shell(script).spawn(self.run_dir.path(), true)?;
        let (start, timeout) = (Instant::now(), self.command.timeout);
        loop {
            if let Some(status) = process.status()? {
                return Ok((status, process.output()));
            }
            check_interruption()?;
            ensure!(
                start.elapsed() < timeout,
                "the {option} command is still running after {timeout:?}; raise --command-timeout"
            );
            std::thread::sleep(POLL_INTERVAL);
        }
    }

    /// Ends every instance, gracefully if possible.
    pub(super) fn end(&mut self) {
        self.all.iter_mut().for_each(Started::terminate);
        let deadline = Instant::now() + ABORT_TIMEOUT;
        while self.reap().is_ok() && self.alive().next().is_some() && Instant::now() < deadline {
            std::thread::sleep(POLL_INTERVAL);
        }
        self.kill_remaining();
    }

    /// The instances with their output, once they have ended.
    pub(super) fn results(&self) -> Vec<Instance> {
        let ended = self.all.iter();
        ended.map(|it| Instance { output: it.process.output(), ..it.instance.clone() }).collect()
    }
}

/// How messages refer to an instance.
pub(super) fn label(name: &str) -> String {
    match name {
        MAIN_INSTANCE => "the command".to_owned(),
        name => format!("the command {}", super::printable(&quoted(name))),
    }
}
