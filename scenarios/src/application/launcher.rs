//! Starts the processes of one run in its directories, and lets the journal know whose connections
//! are whose.

use std::ffi::OsString;
use std::fs;
use std::path::PathBuf;
use std::process::ExitStatus;
use std::sync::{Arc, Mutex, PoisonError, Weak};
use std::time::Instant;

use anyhow::{Context, Result, ensure};
use tempfile::TempDir;
use testkit::model::internal::{MAIN_SERVICE, identify_senders};
use testkit::model::journal::{Journal, Sender};

use super::command::{POLL_INTERVAL, Process, UserCommand, shell};
use super::sockets::{Holder, Ports, holders};

/// The process group of each running command. An entry expires when its group is killed.
type Groups = Vec<(Weak<u32>, Sender)>;

#[derive(Debug)]
pub(crate) struct Launcher {
    pub(super) command: UserCommand,
    groups: Arc<Mutex<Groups>>,
    directory: TempDir,
}

/// `unknown` is the sender of a connection that no group holds.
fn identify(
    groups: &Mutex<Groups>,
    ports: Ports,
    unknown: &Sender,
    is_one_service: bool,
) -> Sender {
    let groups = groups.lock().unwrap_or_else(PoisonError::into_inner);
    let running = Vec::from_iter(groups.iter().filter_map(|(id, it)| Some((*id.upgrade()?, it))));
    let ids = Vec::from_iter(running.iter().map(|(id, _)| *id));
    // Asking the system takes milliseconds, and would not find a client in a container.
    let holder = match running[..] {
        [(only, sender)] if is_one_service || sender.helper.is_some() => Holder::Member(only),
        _ => holders(&[ports], &ids)[0],
    };
    let holds = |id: u32| [Holder::Member(id), Holder::Descendant(id)].contains(&holder);
    running.into_iter().find(|(id, _)| holds(*id)).map_or(unknown, |(_, it)| it).clone()
}

impl Launcher {
    pub(super) fn new(command: UserCommand, journal: Option<&Journal>) -> Result<Self> {
        let directory = TempDir::with_prefix("highwater-run-");
        let directory = directory.context("cannot create the command's temporary directory")?;
        let launcher = Self { command, groups: Arc::default(), directory };
        ["run", "output"].into_iter().try_for_each(|name| fs::create_dir(launcher.path(name)))?;
        fs::write(launcher.acked_file(), "")?;
        if let Some(journal) = journal {
            let (groups, mut unknown) = (Arc::clone(&launcher.groups), Sender::default());
            unknown.service = (!launcher.command.is_application()).then(|| MAIN_SERVICE.into());
            let is_one_service = launcher.command.service_names().count() == 1;
            identify_senders(journal, move |ports| {
                identify(&groups, ports, &unknown, is_one_service)
            });
        }
        Ok(launcher)
    }

    fn path(&self, name: &str) -> PathBuf {
        self.directory.path().join(name)
    }

    pub(super) fn acked_file(&self) -> PathBuf {
        self.path("acked")
    }

    pub(super) fn output_dir(&self) -> PathBuf {
        self.path("output")
    }

    pub(super) fn spawn(
        &self,
        words: &[OsString],
        sender: &Sender,
        captures: bool,
    ) -> Result<Process> {
        let mut paths = vec![("HIGHWATER_RUN_DIR", self.path("run"))];
        if let Some(instance) = &sender.instance {
            // Any text can name an instance.
            let escape = |c: char| {
                if c.is_ascii_alphanumeric() { c.into() } else { format!("_{:x}_", u32::from(c)) }
            };
            let directory =
                self.path(&format!("instance-{}", String::from_iter(instance.chars().map(escape))));
            fs::create_dir_all(&directory).context("cannot create the instance's directory")?;
            paths.push(("HIGHWATER_INSTANCE_DIR", directory));
        } else {
            paths.extend([
                ("HIGHWATER_ACKED", self.acked_file()),
                ("HIGHWATER_OUTPUT", self.output_dir()),
            ]);
        }
        let paths = Vec::from_iter(paths.iter().map(|(name, path)| (*name, path.as_path())));
        // The lock keeps its first connection from being identified before it is listed.
        let mut groups = self.groups.lock().unwrap_or_else(PoisonError::into_inner);
        let process = self.command.spawn(words, &paths, captures)?;
        groups.extend(process.group.as_ref().map(|id| (Arc::downgrade(id), sender.clone())));
        Ok(process)
    }

    /// Starts the command of the option `workload`, `check` or `reset`.
    pub(super) fn spawn_helper(&self, (option, script): (&str, &str)) -> Result<Process> {
        let mut sender = Sender::default();
        sender.helper = Some(option.to_owned());
        self.spawn(&shell(script), &sender, true)
    }

    /// Runs such a command to its end, and returns its status and output.
    pub(crate) fn run(
        &self,
        (option, script): (&str, &str),
        check_interruption: &dyn Fn() -> Result<()>,
    ) -> Result<(ExitStatus, String)> {
        let mut process = self.spawn_helper((option, script))?;
        let (start, timeout) = (Instant::now(), self.command.timeout);
        loop {
            if let Some(status) = process.status()? {
                return Ok((status, process.output()));
            }
            check_interruption()?;
            ensure!(
                start.elapsed() < timeout,
                "the --{option} command is still running after {timeout:?}; raise --command-timeout"
            );
            std::thread::sleep(POLL_INTERVAL);
        }
    }
}
