//! The user's program and shell commands, as child processes.
//!
//! Each gets its own process group, which is killed when it exits, when the scenario ends, and when
//! this process dies.

use std::ffi::{OsStr, OsString};
use std::fs;
use std::num::NonZeroUsize;
use std::os::unix::fs::PermissionsExt;
use std::os::unix::process::{CommandExt, ExitStatusExt};
use std::path::Path;
use std::process::{Child, Command, ExitStatus, Stdio};
use std::sync::Arc;
use std::time::Duration;

use anyhow::{Context, Result, bail, ensure};
use rustix::process::{Pid, Signal, kill_process_group};
use testkit::real::ExitGuard;

use super::output::Output;
use super::secrets::Secrets;
use crate::file::{MAIN_INSTANCE, printable};

/// The environment variable in which the program receives the brokers' addresses.
pub const BOOTSTRAP_VARIABLE: &str = "HIGHWATER_BOOTSTRAP";
/// The variable that many applications and frameworks already read.
const USUAL_BOOTSTRAP_VARIABLE: &str = "KAFKA_BOOTSTRAP_SERVERS";
const BOOTSTRAP_PLACEHOLDER: &str = "{bootstrap}";
pub(crate) const POLL_INTERVAL: Duration = Duration::from_millis(20);

/// The unit of the CPU times in `/proc`.
const TICK_MS: u64 = 10;

const MAX_SERVICES: usize = 32;
const MAX_INSTANCES: usize = 16;

/// The user's program: one command or several services, and optionally a workload.
#[derive(Clone, Debug)]
pub struct UserCommand {
    /// The name and the words of each service. A single command is the service `main`.
    services: Vec<(String, Vec<OsString>)>,
    instances: usize,
    pub(crate) workload: Option<String>,
    bootstrap: String,
    pub(crate) timeout: Duration,
}

/// The words that run a shell command.
pub(crate) fn shell(script: &str) -> Vec<OsString> {
    vec!["sh".into(), "-c".into(), script.into()]
}

/// The program that the command line's options describe.
pub fn user_command(
    (words, services): (&[OsString], &[(String, String)]),
    instances: NonZeroUsize,
    workload: Option<&str>,
    timeout: Duration,
) -> Result<UserCommand> {
    let command = match (services, words) {
        ([], _) => UserCommand::new(words, timeout)?,
        (_, []) => UserCommand::services(services, timeout)?,
        _ => bail!("give either --service or `-- COMMAND`, not both"),
    };
    workload.into_iter().try_fold(command.with_instances(instances)?, UserCommand::with_workload)
}

impl UserCommand {
    /// A program and its arguments, which no shell interprets. `timeout` limits each wait for the program to exit.
    ///
    /// # Errors
    /// Fails if the program does not exist or is not executable.
    pub fn new(words: &[OsString], timeout: Duration) -> Result<Self> {
        let program = words.first().context("the command is empty")?;
        let is_executable = |path: &Path| {
            let metadata = path.metadata();
            metadata.is_ok_and(|file| file.is_file() && file.permissions().mode() & 0o111 != 0)
        };
        let exists = match std::env::var_os("PATH") {
            _ if program.as_encoded_bytes().contains(&b'/') => is_executable(Path::new(program)),
            Some(path) => std::env::split_paths(&path).any(|dir| is_executable(&dir.join(program))),
            None => true,
        };
        if !exists {
            // It may be a whole shell command, or the assignment of a variable.
            let mut secrets = Secrets::default();
            secrets.add_environment();
            secrets.add_command(words);
            bail!(
                "cannot run {:?}: no such executable; check the path and PATH, and use \
                 `-- sh -c '...'` for a shell command",
                secrets.mask(&program.to_string_lossy())
            );
        }
        Ok(Self::of(vec![(MAIN_INSTANCE.to_owned(), words.to_vec())], timeout))
    }

    fn of(services: Vec<(String, Vec<OsString>)>, timeout: Duration) -> Self {
        Self { services, instances: 1, workload: None, bootstrap: String::new(), timeout }
    }

    /// Services, each with a name and a shell command.
    ///
    /// ```
    /// use std::time::Duration;
    /// use scenarios::file::UserCommand;
    ///
    /// let api = ("api".to_owned(), "python api.py".to_owned());
    /// let application = UserCommand::services(&[api], Duration::from_secs(60))?;
    /// application.with_workload("python post_orders.py")?;
    /// # Ok::<(), anyhow::Error>(())
    /// ```
    ///
    /// # Errors
    /// There are none or too many, a name is invalid or repeated, or a command is empty.
    pub fn services(services: &[(String, String)], timeout: Duration) -> Result<Self> {
        ensure!((1..=MAX_SERVICES).contains(&services.len()), "give 1 to {MAX_SERVICES} services");
        for (index, (name, script)) in services.iter().enumerate() {
            let is_legal = |c: char| c.is_ascii_alphanumeric() || "-_.".contains(c);
            // The text before `=` may be a part of the command, which can hold a password.
            ensure!(
                name.starts_with(|c: char| c.is_ascii_alphanumeric())
                    && name.chars().all(is_legal)
                    && name.len() <= 64,
                "--service number {}: expected NAME=COMMAND, with a name of up to 64 letters, digits, `-`, `_` and `.`",
                index + 1
            );
            ensure!(
                services[..index].iter().all(|it| it.0 != *name),
                "--service {name} is given twice"
            );
            ensure!(
                name != MAIN_INSTANCE,
                "--service {name}: that is the name of `-- COMMAND`; choose another"
            );
            ensure!(!script.trim().is_empty(), "--service {name} has no command");
        }
        Ok(Self::of(services.iter().map(|(name, it)| (name.clone(), shell(it))).collect(), timeout))
    }

    /// Runs this many copies of each service.
    ///
    /// # Errors
    /// They are too many.
    pub fn with_instances(self, instances: NonZeroUsize) -> Result<Self> {
        ensure!(instances.get() <= MAX_INSTANCES, "--instances is at most {MAX_INSTANCES}");
        Ok(Self { instances: instances.get(), ..self })
    }

    /// Adds a shell command that starts after the services, and is never faulted.
    ///
    /// # Errors
    /// It is empty.
    pub fn with_workload(self, script: &str) -> Result<Self> {
        ensure!(!script.trim().is_empty(), "--workload has no command");
        Ok(Self { workload: Some(script.to_owned()), ..self })
    }

    /// Sets the value of [`BOOTSTRAP_VARIABLE`] and `KAFKA_BOOTSTRAP_SERVERS`, which also replaces
    /// `{bootstrap}` in the arguments.
    #[must_use]
    pub fn with_bootstrap(mut self, bootstrap: String) -> Self {
        self.bootstrap = bootstrap;
        self
    }

    pub(crate) fn service_names(&self) -> impl Iterator<Item = &str> {
        self.services.iter().map(|(name, _)| name.as_str())
    }

    /// The words of each service and of the workload.
    pub(crate) fn command_lines(&self) -> impl Iterator<Item = Vec<OsString>> {
        let services = self.services.iter().map(|(_, words)| words.clone());
        services.chain(self.workload.as_deref().map(shell))
    }

    /// Whether it is more than one copy of one command.
    pub(crate) fn is_application(&self) -> bool {
        self.instances > 1 || self.workload.is_some() || self.service_names().ne([MAIN_INSTANCE])
    }

    /// The instances of a service that run unless something fails: `pay`, `pay/2` and so on.
    pub(crate) fn instance_names(&self, service: &str) -> Vec<String> {
        let further = (2..=self.instances).map(|number| format!("{service}/{number}"));
        [service.to_owned()].into_iter().chain(further).collect()
    }

    /// The name and the words of an instance's service. Those of a single command can have any name.
    pub(crate) fn service_of(&self, instance: &str) -> Result<&(String, Vec<OsString>)> {
        let is_single = self.service_names().eq([MAIN_INSTANCE]);
        let prefix = instance.split('/').next().unwrap_or_default();
        self.services.iter().find(|it| is_single || it.0 == prefix).with_context(|| {
            let instance = printable(instance);
            format!("{instance} is no instance of a service; write SERVICE or SERVICE/NAME")
        })
    }

    pub(crate) fn spawn(
        &self,
        words: &[OsString],
        paths: &[(&str, &Path)],
        secrets: &Arc<Secrets>,
        captures_output: bool,
    ) -> Result<Process> {
        let (program, arguments) = words.split_first().context("the command is empty")?;
        let mut command = Command::new(program);
        command
            .args(arguments.iter().map(|argument| substitute(argument, &self.bootstrap)))
            .env(BOOTSTRAP_VARIABLE, &self.bootstrap)
            .env(USUAL_BOOTSTRAP_VARIABLE, &self.bootstrap)
            .envs(paths.iter().copied())
            // Outside the foreground process group, reading from a terminal would suspend it.
            .stdin(Stdio::null())
            .process_group(0);
        let output = if captures_output {
            Output::capture(&mut command, secrets)?
        } else {
            Output::forward(&mut command, secrets)?
        };
        let child = command.spawn().with_context(|| format!("cannot run {program:?}"))?;
        let guard = ExitGuard::new(&format!("kill -s KILL -- -{}", child.id()), &[]);
        Ok(Process {
            group: Some(Arc::new(child.id())),
            child,
            guard: Some(guard),
            output,
            captures_output,
        })
    }
}

/// Replaces the placeholder, except in a shell's `${bootstrap}`.
fn substitute(argument: &OsStr, bootstrap: &str) -> OsString {
    let Some(text) = argument.to_str() else { return argument.to_owned() };
    let variable = format!("${BOOTSTRAP_PLACEHOLDER}");
    let parts = text.split(&variable).map(|part| part.replace(BOOTSTRAP_PLACEHOLDER, bootstrap));
    parts.collect::<Vec<_>>().join(&variable).into()
}

/// A started program. Dropping it kills its whole process group.
#[derive(Debug)]
pub(crate) struct Process {
    child: Child,
    /// `None` once the group has been killed, after which its id may be reused.
    guard: Option<ExitGuard>,
    /// The id of the group, until then.
    pub(crate) group: Option<Arc<u32>>,
    output: Output,
    captures_output: bool,
}

impl Process {
    /// Returns the exit status, if the program has exited.
    pub(crate) fn status(&mut self) -> Result<Option<ExitStatus>> {
        Ok(if self.child.try_wait()?.is_some() { Some(self.kill()?) } else { None })
    }

    /// Kills the group, and waits for the program to exit.
    pub(crate) fn kill(&mut self) -> std::io::Result<ExitStatus> {
        self.signal(Signal::KILL);
        let was_running = self.guard.take().is_some();
        self.group = None;
        // The program itself may have left the group.
        let status = self.child.kill().and_then(|()| self.child.wait());
        if was_running && !self.captures_output {
            // Its last lines belong before the transcript's line about its end.
            self.output.wait_for_end();
        }
        status
    }

    pub(crate) fn signal(&self, signal: Signal) {
        if self.guard.is_some() {
            // This fails only if the group is already empty.
            let _ = kill_process_group(Pid::from_child(&self.child), signal);
        }
    }

    /// The captured output of a program that has exited.
    pub(crate) fn output(&self) -> String {
        if self.captures_output {
            self.output.wait_for_end();
        }
        self.output.text()
    }

    /// The CPU milliseconds that the threads of the program and its descendants have used, if one of
    /// them is running or waiting for a processor. Always `None` without Linux's `/proc`.
    pub(crate) fn cpu_if_busy(&self) -> Option<u64> {
        let (mut processes, mut is_busy, mut ticks) = (vec![self.child.id().to_string()], false, 0);
        while let Some(pid) = processes.pop() {
            for thread in fs::read_dir(format!("/proc/{pid}/task")).into_iter().flatten().flatten()
            {
                let read = |name| fs::read_to_string(thread.path().join(name)).unwrap_or_default();
                // The state follows the program's name, which is in parentheses. The user time and
                // the system time follow ten fields later.
                if let Some((_, fields)) = read("stat").rsplit_once(") ") {
                    is_busy |= fields.starts_with('R');
                    ticks +=
                        fields.split(' ').skip(11).take(2).flat_map(str::parse::<u64>).sum::<u64>();
                }
                processes.extend(read("children").split_whitespace().map(String::from));
            }
        }
        is_busy.then_some(ticks * TICK_MS)
    }
}

impl Drop for Process {
    fn drop(&mut self) {
        let _ = self.kill();
    }
}

/// Whether a program ended as it should after SIGTERM. Shells and the JVM exit with 128 plus the
/// signal's number.
pub(crate) fn stopped_cleanly(status: ExitStatus) -> bool {
    let term = Signal::TERM.as_raw();
    status.success() || status.signal() == Some(term) || status.code() == Some(128 + term)
}

/// Describes how a program ended.
pub(crate) fn describe(status: ExitStatus) -> String {
    match status.code() {
        Some(code) => format!("exited with status {code}"),
        None => format!("was ended by signal {}", status.signal().unwrap_or_default()),
    }
}

#[cfg(test)]
mod tests {
    use super::super::output::MAX_OUTPUT_BYTES;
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
        let command = command.with_bootstrap("h:1".into());
        let mut process = command.spawn(&shell(script), &[], &Arc::default(), true)?;
        process.child.wait()?;
        let _ = process.output.ended.recv();
        let output = process.output();
        assert_eq!(output.len(), MAX_OUTPUT_BYTES);
        assert!(output.ends_with("\0h:1\n"));
        Ok(())
    }

    #[test]
    fn a_command_that_is_no_executable_is_named_without_its_secret() {
        let words = ["PGPASSWORD=hunter2".into(), "app".into()];
        let error = UserCommand::new(&words, Duration::ZERO).unwrap_err().to_string();
        assert!(error.starts_with(r#"cannot run "PGPASSWORD=[hidden]": "#), "{error}");
    }
}
