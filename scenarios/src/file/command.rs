//! The user's program, which runs against the cluster while the steps execute.
//!
//! It gets its own process group, which is killed when the program exits, when the scenario ends,
//! and when this process dies.

use std::ffi::OsString;
use std::os::unix::fs::PermissionsExt;
use std::os::unix::process::{CommandExt, ExitStatusExt};
use std::path::Path;
use std::process::{Child, Command, ExitStatus, Stdio};
use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use rustix::process::{Pid, Signal, kill_process_group};
use testkit::real::ExitGuard;

/// The environment variable in which the program receives the brokers' addresses.
pub const BOOTSTRAP_VARIABLE: &str = "HIGHWATER_BOOTSTRAP";
pub(super) const POLL_INTERVAL: Duration = Duration::from_millis(20);
/// The time between SIGTERM and SIGKILL when a scenario fails or is interrupted.
const ABORT_TIMEOUT: Duration = Duration::from_secs(2);

/// A program and its arguments. No shell interprets them.
#[derive(Clone, Debug)]
pub struct UserCommand {
    program: OsString,
    arguments: Vec<OsString>,
    bootstrap: String,
    pub(super) timeout: Duration,
}

impl UserCommand {
    /// `timeout` limits each wait for the program to exit.
    ///
    /// # Errors
    /// Fails if the program does not exist or is not executable.
    pub fn new(words: &[OsString], timeout: Duration) -> Result<Self> {
        let (program, arguments) = words.split_first().context("the command is empty")?;
        let is_executable = |path: &Path| {
            let metadata = path.metadata();
            metadata.is_ok_and(|file| file.is_file() && file.permissions().mode() & 0o111 != 0)
        };
        let exists = match std::env::var_os("PATH") {
            _ if program.as_encoded_bytes().contains(&b'/') => is_executable(Path::new(program)),
            Some(path) => std::env::split_paths(&path).any(|dir| is_executable(&dir.join(program))),
            None => true,
        };
        ensure!(
            exists,
            "cannot run {program:?}: no such executable; check the path and PATH, and use \
             `-- sh -c '...'` for a shell command"
        );
        let (program, arguments) = (program.clone(), arguments.to_vec());
        Ok(Self { program, arguments, bootstrap: String::new(), timeout })
    }

    /// Sets the value of [`BOOTSTRAP_VARIABLE`].
    #[must_use]
    pub fn with_bootstrap(mut self, bootstrap: String) -> Self {
        self.bootstrap = bootstrap;
        self
    }

    pub(super) fn spawn(&self) -> Result<Running> {
        let child = Command::new(&self.program)
            .args(&self.arguments)
            .env(BOOTSTRAP_VARIABLE, &self.bootstrap)
            // Outside the foreground process group, reading from a terminal would suspend it.
            .stdin(Stdio::null())
            .process_group(0)
            .spawn()
            .with_context(|| format!("cannot run {:?}", self.program))?;
        let guard = ExitGuard::new(&format!("kill -s KILL -- -{}", child.id()), &[]);
        Ok(Running { child, guard: Some(guard) })
    }
}

/// A started program. Dropping it ends its whole process group.
#[derive(Debug)]
pub(super) struct Running {
    child: Child,
    /// `None` once the group has been killed, after which its id may be reused.
    guard: Option<ExitGuard>,
}

impl Running {
    /// Returns the exit status, if the program has exited.
    pub(super) fn status(&mut self) -> Result<Option<ExitStatus>> {
        let status = self.child.try_wait()?;
        if status.is_some() {
            self.kill();
        }
        Ok(status)
    }

    pub(super) fn terminate(&self) {
        self.signal(Signal::TERM);
    }

    fn kill(&mut self) {
        self.signal(Signal::KILL);
        self.guard = None;
    }

    fn signal(&self, signal: Signal) {
        if self.guard.is_some() {
            // This fails only if the group is already empty.
            let _ = kill_process_group(Pid::from_child(&self.child), signal);
        }
    }
}

impl Drop for Running {
    fn drop(&mut self) {
        self.terminate();
        let deadline = Instant::now() + ABORT_TIMEOUT;
        while matches!(self.status(), Ok(None)) && Instant::now() < deadline {
            std::thread::sleep(POLL_INTERVAL);
        }
        self.kill();
        let _ = self.child.wait();
    }
}

/// Whether a program ended as it should after SIGTERM. Shells and the JVM exit with 128 plus the
/// signal's number.
pub(super) fn stopped_cleanly(status: ExitStatus) -> bool {
    let term = Signal::TERM.as_raw();
    status.success() || status.signal() == Some(term) || status.code() == Some(128 + term)
}

/// Describes how a program ended.
pub(super) fn describe(status: ExitStatus) -> String {
    match status.code() {
        Some(code) => format!("exited with status {code}"),
        None => format!("was ended by signal {}", status.signal().unwrap_or_default()),
    }
}
