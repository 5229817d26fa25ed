//! The user's program and shell commands, as child processes.
//!
//! Each gets its own process group, which is killed when it exits, when the scenario ends, and when
//! this process dies.

use std::collections::VecDeque;
use std::ffi::{OsStr, OsString};
use std::io::{PipeReader, Read};
use std::os::unix::fs::PermissionsExt;
use std::os::unix::process::{CommandExt, ExitStatusExt};
use std::path::Path;
use std::process::{Child, Command, ExitStatus, Stdio};
use std::sync::mpsc::{self, Receiver};
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;
use std::{fs, thread};

use anyhow::{Context, Result, ensure};
use rustix::process::{Pid, Signal, kill_process_group};
use testkit::real::ExitGuard;

/// The environment variable in which the program receives the brokers' addresses.
pub const BOOTSTRAP_VARIABLE: &str = "HIGHWATER_BOOTSTRAP";
/// The variable that many applications and frameworks already read.
const USUAL_BOOTSTRAP_VARIABLE: &str = "KAFKA_BOOTSTRAP_SERVERS";
const RUN_DIR_VARIABLE: &str = "HIGHWATER_RUN_DIR";
const BOOTSTRAP_PLACEHOLDER: &str = "{bootstrap}";
pub(super) const POLL_INTERVAL: Duration = Duration::from_millis(20);
/// Of a process's captured output, this much of the end is kept.
const MAX_OUTPUT_BYTES: usize = 16 << 10;
/// A process that has left the group can keep the output pipe open indefinitely.
const END_OF_OUTPUT_TIMEOUT: Duration = Duration::from_millis(500);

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

    /// Sets the value of [`BOOTSTRAP_VARIABLE`] and `KAFKA_BOOTSTRAP_SERVERS`, which also replaces
    /// `{bootstrap}` in the arguments.
    #[must_use]
    pub fn with_bootstrap(mut self, bootstrap: String) -> Self {
        self.bootstrap = bootstrap;
        self
    }

    /// A shell command with the same addresses and timeout.
    pub(super) fn shell(&self, script: &str) -> Self {
        Self { program: "sh".into(), arguments: vec!["-c".into(), script.into()], ..self.clone() }
    }

    pub(super) fn spawn(&self, run_dir: &Path, captures_output: bool) -> Result<Process> {
        let mut command = Command::new(&self.program);
        command
            .args(self.arguments.iter().map(|argument| substitute(argument, &self.bootstrap)))
            .env(BOOTSTRAP_VARIABLE, &self.bootstrap)
            .env(USUAL_BOOTSTRAP_VARIABLE, &self.bootstrap)
            .env(RUN_DIR_VARIABLE, run_dir)
            // Outside the foreground process group, reading from a terminal would suspend it.
            .stdin(Stdio::null())
            .process_group(0);
        let mut capture = None;
        if captures_output {
            let (reader, writer) = std::io::pipe()?;
            command.stdout(writer.try_clone()?).stderr(writer);
            capture = Some(Capture::start(reader)?);
        }
        let child = command.spawn().with_context(|| format!("cannot run {:?}", self.program))?;
        let guard = ExitGuard::new(&format!("kill -s KILL -- -{}", child.id()), &[]);
        Ok(Process { child, guard: Some(guard), capture })
    }
}

/// Replaces the placeholder, except in a shell's `${bootstrap}`.
fn substitute(argument: &OsStr, bootstrap: &str) -> OsString {
    let Some(text) = argument.to_str() else { return argument.to_owned() };
    let variable = format!("${BOOTSTRAP_PLACEHOLDER}");
    let parts = text.split(&variable).map(|part| part.replace(BOOTSTRAP_PLACEHOLDER, bootstrap));
    parts.collect::<Vec<_>>().join(&variable).into()
}

/// The end of a process's standard output and error.
#[derive(Debug)]
struct Capture {
    tail: Arc<Mutex<VecDeque<u8>>>,
    /// Disconnects at the end of the output.
    ended: Receiver<()>,
}

impl Capture {
    fn start(mut pipe: PipeReader) -> Result<Self> {
        let (tail, (sender, ended)) = (Arc::new(Mutex::new(VecDeque::new())), mpsc::channel());
        let shared = Arc::clone(&tail);
        thread::Builder::new().name("command-output".into()).spawn(move || {
            let (_sender, mut buffer) = (sender, [0; 8192]);
            while let Ok(length @ 1..) = pipe.read(&mut buffer) {
                let mut tail = shared.lock().unwrap_or_else(PoisonError::into_inner);
                tail.extend(&buffer[..length]);
                let excess = tail.len().saturating_sub(MAX_OUTPUT_BYTES);
                tail.drain(..excess);
            }
        })?;
        Ok(Self { tail, ended })
    }
}

/// A started program. Dropping it kills its whole process group.
#[derive(Debug)]
pub(super) struct Process {
    child: Child,
    /// `None` once the group has been killed, after which its id may be reused.
    guard: Option<ExitGuard>,
    capture: Option<Capture>,
}

impl Process {
    /// Returns the exit status, if the program has exited.
    pub(super) fn status(&mut self) -> Result<Option<ExitStatus>> {
        Ok(if self.child.try_wait()?.is_some() { Some(self.kill()?) } else { None })
    }

    /// Kills the group, and waits for the program to exit.
    pub(super) fn kill(&mut self) -> std::io::Result<ExitStatus> {
        self.signal(Signal::KILL);
        self.guard = None;
        // The program itself may have left the group.
        self.child.kill().and_then(|()| self.child.wait())
    }

    pub(super) fn signal(&self, signal: Signal) {
        if self.guard.is_some() {
            // This fails only if the group is already empty.
            let _ = kill_process_group(Pid::from_child(&self.child), signal);
        }
    }

    /// The captured output of a program that has exited.
    pub(super) fn output(&self) -> String {
        let Some(Capture { tail, ended }) = &self.capture else { return String::new() };
        let _ = ended.recv_timeout(END_OF_OUTPUT_TIMEOUT);
        let mut tail = tail.lock().unwrap_or_else(PoisonError::into_inner);
        String::from_utf8_lossy(tail.make_contiguous()).into_owned()
    }

    /// Whether a thread of the program or its descendants is running or waiting for a processor.
    /// Always false without Linux's `/proc`.
    pub(super) fn is_busy(&self) -> bool {
        let mut processes = vec![self.child.id().to_string()];
        while let Some(pid) = processes.pop() {
            for thread in fs::read_dir(format!("/proc/{pid}/task")).into_iter().flatten().flatten()
            {
                let read = |name| fs::read_to_string(thread.path().join(name)).unwrap_or_default();
                // The state follows the program's name, which is in parentheses.
                if read("stat").rsplit_once(") ").is_some_and(|(_, rest)| rest.starts_with('R')) {
                    return true;
                }
                processes.extend(read("children").split_whitespace().map(String::from));
            }
        }
        false
    }
}

impl Drop for Process {
    fn drop(&mut self) {
        let _ = self.kill();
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

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_placeholder_is_replaced_but_a_shell_variable_is_not() {
        let argument = OsStr::new("-b={bootstrap} ${bootstrap} {bootstrap}");
        assert_eq!(substitute(argument, "h:1"), "-b=h:1 ${bootstrap} h:1");
    }

    #[test]
    fn only_the_end_of_the_output_is_kept() -> Result<()> {
        let command = UserCommand::new(&["sh".into()], Duration::ZERO)?;
        let script = "head -c 100000 /dev/zero; echo $KAFKA_BOOTSTRAP_SERVERS >&2";
        let command = command.with_bootstrap("h:1".into()).shell(script);
        let mut process = command.spawn(Path::new("."), true)?;
        process.child.wait()?;
        let _ = process.capture.as_ref().context("the output is captured")?.ended.recv();
        let output = process.output();
        assert_eq!(output.len(), MAX_OUTPUT_BYTES);
        assert!(output.ends_with("\0h:1\n"));
        Ok(())
    }
}
