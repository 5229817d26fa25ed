//! The instances of the user's program in one run.

use std::process::ExitStatus;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use rustix::process::Signal;
use testkit::model::internal::{add_change, open_connections};
use testkit::model::journal::{Journal, ProgramChange, Sender};

use super::command::{POLL_INTERVAL, Process};
use super::launcher::Launcher;
use super::lifetime::{Fate, Lifetime};
use super::secrets::Secrets;
use super::sockets::{Holder, holders};
use crate::file::{MAIN_INSTANCE, UserCommand, printable, quoted};
use crate::internal::CONTAINER_HELP;

/// The time between two checks of whether the instances are computing.
const SAMPLE_INTERVAL: Duration = Duration::from_millis(100);
/// An instance has started up once it is this old, and was not computing in this many checks.
const START_UP: (Duration, usize) = (Duration::from_secs(1), 3);
/// The longest time that anything waits for that.
pub(crate) const MAX_START_UP: Duration = Duration::from_secs(20);
/// An instance that was not computing in this many checks is waiting for something, such as a lock.
const WAITING_SAMPLES: usize = 30;
/// An instance that was not computing in this many checks has paused.
const PAUSE_SAMPLES: usize = 3;
/// The time between SIGTERM and SIGKILL when a scenario fails or is interrupted.
const ABORT_TIMEOUT: Duration = Duration::from_secs(2);

/// The time between SIGTERM and SIGKILL that Docker allows by default.
pub(crate) const GRACE_PERIOD: Duration = Duration::from_secs(10);

/// One start of the user's program.
#[derive(Clone, PartialEq, Eq, Debug)]
#[non_exhaustive]
pub struct Instance {
    /// The name from `start-command`. A restart keeps it.
    pub name: String,
    /// Its service. A single command is the service `main`.
    pub service: String,
    /// How it ended, or `None` while it is running.
    pub status: Option<ExitStatus>,
    /// Whether a `kill-command` step ended it.
    pub was_killed: bool,
    /// Whether it was sent SIGTERM.
    pub was_stopped: bool,
    /// Whether a crash or a freeze was refused, because a signal would not reach its client.
    pub is_detached: bool,
    /// The end of its standard output and error, if they were captured. Secrets are masked.
    pub output: String,
}

/// An instance and its process.
#[derive(Debug)]
pub(crate) struct Started {
    pub(crate) instance: Instance,
    pub(crate) is_frozen: bool,
    /// Whether a step has accounted for its exit.
    pub(crate) is_awaited: bool,
    /// After `terminate-command`: when it is to be killed, and whether it is then started again.
    pub(crate) termination: Option<(Instant, bool)>,
    /// Whether it has started up.
    is_ready: bool,
    started_at: Instant,
    /// The number of checks in a row in which it was not computing.
    idle_samples: usize,
    lifetime: Lifetime,
    process: Process,
    sender: Sender,
    journal: Option<Journal>,
}

impl Started {
    pub(crate) fn is_alive(&self) -> bool {
        self.instance.status.is_none()
    }

    /// Whether it may still be starting up. One that never stops computing is not.
    pub(crate) fn is_starting(&self) -> bool {
        !self.is_ready && self.started_at.elapsed() < MAX_START_UP
    }

    pub(crate) fn is_waiting(&self) -> bool {
        self.is_frozen || self.idle_samples >= WAITING_SAMPLES
    }

    /// Whether it was killed, or exited with an error by itself.
    pub(crate) fn has_failed(&self) -> bool {
        let Instance { status, was_killed, was_stopped, .. } = self.instance;
        was_killed || (!was_stopped && status.is_some_and(|it| !it.success()))
    }

    /// Fails if it has a connection that would outlive a signal to its process group.
    pub(crate) fn check_reach(&mut self) -> Result<()> {
        let connections = self.journal.iter().flat_map(open_connections);
        let own = connections.filter(|(_, it)| it.instance.is_none() || *it == self.sender);
        let ports = Vec::from_iter(own.map(|(ports, _)| ports));
        let group = Vec::from_iter(self.process.group.as_deref().copied());
        // Beside its own, a connection from elsewhere is most likely that of another tool.
        let holders = holders(&ports, &group);
        let has_own = holders.iter().any(|it| matches!(it, Holder::Member(_)));
        self.instance.is_detached = holders.iter().any(|it| matches!(it, Holder::Descendant(_)))
            || (holders.contains(&Holder::Other) && !has_own);
        ensure!(
            !self.instance.is_detached,
            "{} cannot be crashed or frozen, because its connections belong to a process outside \
             its process group, which may still be running; start the program directly, not \
             through setsid, a daemon or a container. {CONTAINER_HELP}",
            label(&self.instance.name)
        );
        Ok(())
    }

    pub(crate) fn kill(&mut self) -> Result<()> {
        self.termination = None;
        self.reap()?;
        if self.is_alive() {
            self.instance.status = Some(self.process.kill()?);
            (self.instance.was_killed, self.is_awaited) = (true, true);
            self.lifetime.until = self.now();
            self.record(ProgramChange::Killed);
        }
        Ok(())
    }

    pub(crate) fn set_frozen(&mut self, is_frozen: bool) {
        if self.is_alive() && is_frozen != self.is_frozen {
            self.record(if is_frozen { ProgramChange::Frozen } else { ProgramChange::Thawed });
            self.process.signal(if is_frozen { Signal::STOP } else { Signal::CONT });
            self.is_frozen = is_frozen;
        }
    }

    /// Sends SIGTERM, once. A frozen instance is thawed, so that it can handle the signal.
    pub(crate) fn terminate(&mut self) {
        self.termination = None;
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
            self.lifetime.until = self.now();
            self.record(ProgramChange::Exited { status: status.code() });
        }
        Ok(())
    }

    /// Kills it because it has ignored SIGTERM. That is no crash.
    fn force_stop(&mut self) {
        // The instance is reported without a status if it cannot be reaped.
        if self.process.kill().is_ok() {
            let _ = self.reap();
        }
    }

    /// The time on the journal's clock.
    fn now(&self) -> Duration {
        self.journal.as_ref().map_or(Duration::ZERO, Journal::now)
    }

    fn record(&self, change: ProgramChange) {
        if let Some(journal) = &self.journal {
            add_change(journal, self.sender.clone(), change);
        }
    }
}

/// The user's program. Dropping it kills every instance.
#[derive(Debug)]
pub(crate) struct Instances {
    /// In the order of their starts.
    pub(crate) all: Vec<Started>,
    pub(crate) launcher: Launcher,
    captures_output: bool,
    /// `None` on Apache Kafka.
    pub(crate) journal: Option<Journal>,
    /// Whether `terminate-command` has replaced an instance.
    pub(crate) has_replaced: bool,
    sampled_at: Instant,
}

impl Instances {
    pub(crate) fn new(
        command: UserCommand,
        secrets: Secrets,
        captures_output: bool,
        journal: Option<Journal>,
    ) -> Result<Self> {
        let launcher = Launcher::new(command, secrets, journal.as_ref())?;
        Ok(Self {
            all: Vec::new(),
            launcher,
            captures_output,
            journal,
            has_replaced: false,
            sampled_at: Instant::now(),
        })
    }

    pub(crate) fn command(&self) -> &UserCommand {
        &self.launcher.command
    }

    /// The names of the instances that run unless something fails.
    pub(crate) fn regular(&self) -> Vec<String> {
        self.command().service_names().flat_map(|it| self.command().instance_names(it)).collect()
    }

    pub(crate) fn start(&mut self, name: &str) -> Result<()> {
        self.reap()?;
        ensure!(
            !self.alive().any(|it| it.instance.name == name),
            "{} is already running; stop it first, or give this instance another `name`",
            label(name)
        );
        // Later steps with this name refer to the new instance.
        self.all.iter_mut().for_each(|it| it.is_awaited |= it.instance.name == name);
        let ((service, words), mut sender) = (self.command().service_of(name)?, Sender::default());
        (sender.service, sender.instance) = (Some(service.clone()), Some(name.to_owned()));
        let lifetime = Lifetime {
            name: name.to_owned(),
            service: service.clone(),
            from: self.journal.as_ref().map_or(Duration::ZERO, Journal::now),
            ..Lifetime::default()
        };
        let started = Started {
            lifetime,
            instance: Instance {
                name: name.to_owned(),
                service: service.clone(),
                status: None,
                was_killed: false,
                was_stopped: false,
                is_detached: false,
                output: String::new(),
            },
            is_frozen: false,
            is_awaited: false,
            termination: None,
            is_ready: false,
            started_at: Instant::now(),
            idle_samples: 0,
            process: self.launcher.spawn(words, &sender, self.captures_output)?,
            sender,
            journal: self.journal.clone(),
        };
        started.record(ProgramChange::Started);
        self.all.push(started);
        Ok(())
    }

    /// The latest instance with this name.
    pub(crate) fn named(&mut self, name: &str) -> Result<&mut Started> {
        let latest = self.all.iter_mut().rfind(|it| it.instance.name == name);
        latest.with_context(|| format!("{} has not been started", label(name)))
    }

    pub(crate) fn alive(&self) -> impl Iterator<Item = &Started> {
        self.all.iter().filter(|it| it.is_alive())
    }

    pub(crate) fn latest(&self, name: &str) -> Option<&Started> {
        self.all.iter().rfind(|it| it.instance.name == name)
    }

    /// Checks which instances are computing, unless that has just been done.
    pub(crate) fn sample(&mut self) {
        if self.sampled_at.elapsed() < SAMPLE_INTERVAL {
            return;
        }
        self.sampled_at = Instant::now();
        for it in self.all.iter_mut().filter(|it| it.is_alive()) {
            let cpu_ms = it.process.cpu_if_busy();
            if let Some(cpu_ms) = cpu_ms {
                it.lifetime.add_sample(it.now(), cpu_ms, it.idle_samples < PAUSE_SAMPLES);
            }
            it.idle_samples =
                if it.is_frozen || cpu_ms.is_some() { 0 } else { it.idle_samples + 1 };
            it.is_ready |= it.started_at.elapsed() >= START_UP.0 && it.idle_samples >= START_UP.1;
        }
    }

    /// Whether an instance was computing or waiting for a processor at the last check.
    pub(crate) fn is_busy(&self) -> bool {
        self.alive().any(|it| it.idle_samples == 0 && !it.is_frozen)
    }

    /// Whether every regular instance has started up or is done. `None` until all were started.
    pub(crate) fn are_ready(&self) -> Option<bool> {
        let latest: Option<Vec<&Started>> =
            self.regular().iter().map(|it| self.latest(it)).collect();
        Some(latest?.iter().all(|it| if it.is_alive() { it.is_ready } else { !it.has_failed() }))
    }

    /// Notices the instances that have exited.
    pub(crate) fn reap(&mut self) -> Result<()> {
        self.all.iter_mut().try_for_each(Started::reap)
    }

    /// Kills and replaces the instances that `terminate-command` has signaled, when that is due.
    pub(crate) fn finish_terminations(&mut self) -> Result<()> {
        for index in 0..self.all.len() {
            let it = &mut self.all[index];
            let has_exited = !it.is_alive();
            if let Some((_, replaces)) =
                it.termination.take_if(|(due, _)| has_exited || *due <= Instant::now())
            {
                it.kill()?;
                it.is_awaited = true;
                let name = it.instance.name.clone();
                if replaces && !self.alive().any(|it| it.instance.name == name) {
                    self.has_replaced = true;
                    self.start(&name)?;
                }
            }
        }
        Ok(())
    }

    /// Lets the caller decide when the grace period of the instances that have got SIGTERM ends.
    /// Once it `is_over`, they are killed, and have hung if the cluster `was_healthy` throughout.
    pub(crate) fn time_grace(&mut self, is_over: bool, was_healthy: bool) -> Result<()> {
        for started in self.all.iter_mut().filter(|it| it.is_alive() && it.instance.was_stopped) {
            if is_over && was_healthy {
                started.lifetime.fate = Fate::Hung;
            }
            match &mut started.termination {
                Some((due, _)) if is_over => *due = Instant::now(),
                Some((due, _)) => *due = Instant::now() + GRACE_PERIOD,
                None if is_over => started.force_stop(),
                None => {}
            }
        }
        self.finish_terminations()
    }

    /// Ends the instances that have ignored SIGTERM.
    pub(crate) fn kill_remaining(&mut self) {
        self.all.iter_mut().filter(|it| it.is_alive()).for_each(Started::force_stop);
    }

    /// Ends every instance, gracefully if possible.
    pub(crate) fn end(&mut self) {
        self.all.iter_mut().for_each(Started::terminate);
        let deadline = Instant::now() + ABORT_TIMEOUT;
        while self.reap().is_ok() && self.alive().next().is_some() && Instant::now() < deadline {
            std::thread::sleep(POLL_INTERVAL);
        }
        self.kill_remaining();
    }

    /// The instances with their output, once they have ended.
    pub(crate) fn results(&self) -> (Vec<Instance>, Vec<Lifetime>) {
        let result = |Started { instance, lifetime, process, .. }: &Started| {
            let instance = Instance { output: process.output(), ..instance.clone() };
            let fate = if lifetime.fate == Fate::Hung { Fate::Hung } else { Fate::of(&instance) };
            (instance, Lifetime { fate, ..lifetime.clone() })
        };
        self.all.iter().map(result).unzip()
    }
}

/// How messages refer to an instance.
pub(crate) fn label(name: &str) -> String {
    match name {
        MAIN_INSTANCE => "the command".to_owned(),
        name => format!("the command {}", printable(&quoted(name))),
    }
}
