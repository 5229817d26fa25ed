//! Starts the processes of one run in its directories, and lets the journal know whose connections
//! are whose.

use std::collections::BTreeSet;
use std::ffi::OsString;
use std::fs::{self, Permissions};
use std::os::unix::fs::PermissionsExt;
use std::path::PathBuf;
use std::process::ExitStatus;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Instant;

use anyhow::{Context, Result, ensure};
use tempfile::TempDir;
use testkit::model::internal::identify_senders;
use testkit::model::journal::{Journal, Sender};

use super::command::{POLL_INTERVAL, Process, UserCommand, shell};
use super::secrets::Secrets;
use super::senders::Senders;

#[derive(Debug)]
pub(crate) struct Launcher {
    pub(super) command: UserCommand,
    secrets: Arc<Secrets>,
    senders: Arc<Mutex<Senders>>,
    directory: TempDir,
}

fn lock(senders: &Mutex<Senders>) -> MutexGuard<'_, Senders> {
    senders.lock().unwrap_or_else(PoisonError::into_inner)
}

impl Launcher {
    pub(super) fn new(
        command: UserCommand,
        secrets: Secrets,
        journal: Option<&Journal>,
    ) -> Result<Self> {
        // It gets the records of every topic, and whatever the program stores.
        let private = Permissions::from_mode(0o700);
        let directory =
            tempfile::Builder::new().prefix("highwater-run-").permissions(private).tempdir();
        let directory = directory.context("cannot create the command's temporary directory")?;
        let senders = Arc::new(Mutex::new(Senders::new(&command)));
        let launcher =
            Self { command, secrets: Arc::new(secrets), senders: Arc::clone(&senders), directory };
        ["run", "output"].into_iter().try_for_each(|name| fs::create_dir(launcher.path(name)))?;
        fs::write(launcher.acked_file(), "")?;
        if let Some(journal) = journal {
            identify_senders(journal, move |ports, client_id| {
                lock(&senders).identify(ports, client_id)
            });
        }
        Ok(launcher)
    }

    /// The client ids of the connections that a process outside the run's commands has held.
    pub(crate) fn outsiders(&self) -> BTreeSet<String> {
        lock(&self.senders).outsiders.clone()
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
        let mut senders = lock(&self.senders);
        let process = self.command.spawn(words, &paths, &self.secrets, captures)?;
        senders
            .groups
            .extend(process.group.as_ref().map(|id| (Arc::downgrade(id), sender.clone())));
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
