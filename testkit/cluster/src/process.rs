//! A node in a child process. It exits when its standard input closes, so it does not outlive its
//! parent even if that is killed.

use std::ffi::OsStr;
use std::fs::File;
use std::io::{Read, Seek, SeekFrom};
use std::path::{Path, PathBuf};
use std::process::{Child, Command, ExitStatus, Stdio};
use std::time::{Duration, Instant};

use anyhow::{Context, Result, bail};
use rustix::process::{Pid, Signal, WaitId, WaitIdOptions, kill_process, waitid};

use crate::ExitGuard;

/// The environment variable that sets tokio's worker count.
const WORKER_THREADS: &str = "TOKIO_WORKER_THREADS";

/// The environment variable that sets a node's cluster id.
pub(crate) const CLUSTER_ID: &str = "CLUSTER_ID";

/// What `serve --while-stdin` prints, at any log level, once its logs and ports are open.
const STARTED: &str = "node started";

/// A running node. Dropping it kills the process.
#[derive(Debug)]
pub struct NodeProcess {
    child: Child,
    /// The output file, and its length before this process started.
    log: (PathBuf, u64),
    /// A frozen node cannot notice that its parent died, so the guard resumes it.
    frozen: Option<ExitGuard>,
}

impl NodeProcess {
    /// Runs `binary serve properties` and appends its output to `log`.
    ///
    /// The cores are divided among `nodes` processes to avoid oversubscription, unless
    /// `TOKIO_WORKER_THREADS` is set.
    pub fn start(
        binary: &Path,
        properties: &Path,
        log: &Path,
        nodes: usize,
    ) -> Result<NodeProcess> {
        NodeProcess::start_under(&[], binary, properties, log, nodes, None)
    }

    /// Like [`NodeProcess::start`], with an optional cluster id and a wrapper `command` that execs
    /// the binary, such as `ip netns exec NAME`.
    pub fn start_under(
        command: &[String],
        binary: &Path,
        properties: &Path,
        log: &Path,
        nodes: usize,
        cluster_id: Option<&str>,
    ) -> Result<NodeProcess> {
        let variables = cluster_id.map(|id| (CLUSTER_ID.to_owned(), id.to_owned()));
        NodeProcess::spawn(command, binary, properties, log, nodes, variables.as_slice())
    }

    /// Like [`NodeProcess::start_under`], with any environment variables.
    pub(crate) fn spawn(
        command: &[String],
        binary: &Path,
        properties: &Path,
        log: &Path,
        nodes: usize,
        variables: &[(String, String)],
    ) -> Result<NodeProcess> {
        let output = File::options()
            .create(true)
            .append(true)
            .open(log)
            .with_context(|| format!("cannot open {}", log.display()))?;
        let log = (log.to_owned(), output.metadata()?.len());
        let cores = std::thread::available_parallelism().map_or(1, usize::from);
        let threads = std::env::var_os(WORKER_THREADS)
            .unwrap_or_else(|| cores.div_ceil(nodes.max(1)).to_string().into());
        let mut line = command.iter().map(OsStr::new).chain([binary.as_os_str()]);
        let child = Command::new(line.next().unwrap_or(binary.as_os_str()))
            .args(line)
            .env(WORKER_THREADS, threads)
            .envs(variables.iter().cloned())
            .arg("serve")
            .arg(properties)
            .arg("--while-stdin")
            // The write end stays in the `Child`, and other children do not inherit it.
            .stdin(Stdio::piped())
            .stdout(output.try_clone()?)
            .stderr(output)
            .spawn()
            .with_context(|| format!("cannot start {}", binary.display()))?;
        Ok(NodeProcess { child, log, frozen: None })
    }

    /// The output of this process, without that of the node's earlier runs.
    pub(crate) fn output(&self) -> String {
        let ((path, start), mut bytes) = (&self.log, Vec::new());
        let read = File::open(path).and_then(|mut file| {
            file.seek(SeekFrom::Start(*start))?;
            file.read_to_end(&mut bytes)
        });
        match read {
            Ok(_) => String::from_utf8_lossy(&bytes).into_owned(),
            Err(error) => format!("cannot read {}: {error}", path.display()),
        }
    }

    /// Whether the node has opened its logs and ports. It may have exited since.
    pub(crate) fn has_started(&self) -> bool {
        self.output().contains(STARTED)
    }

    /// The operating system's process id.
    pub fn id(&self) -> u32 {
        self.child.id()
    }

    /// Whether the process is alive. A frozen process counts as alive.
    pub fn is_running(&mut self) -> Result<bool> {
        Ok(self.child.try_wait()?.is_none())
    }

    /// Sends SIGKILL and waits for the process to exit.
    pub fn kill(mut self) -> Result<()> {
        self.child.kill()?;
        self.child.wait()?;
        Ok(())
    }

    /// Sends SIGTERM and waits for a clean shutdown.
    pub fn stop(mut self, timeout: Duration) -> Result<ExitStatus> {
        self.signal(Signal::TERM)?;
        let deadline = Instant::now() + timeout;
        loop {
            if let Some(status) = self.child.try_wait()? {
                return Ok(status);
            }
            if Instant::now() > deadline {
                bail!("process {} did not stop within {timeout:?} of SIGTERM", self.id());
            }
            std::thread::sleep(Duration::from_millis(5));
        }
    }

    /// Sends SIGSTOP and waits for it to take effect. Sockets stay open but nothing responds.
    pub fn freeze(&mut self) -> Result<()> {
        self.frozen = Some(ExitGuard::new(&format!("kill -CONT {}", self.id()), &[]));
        self.signal(Signal::STOP)?;
        // The signal is asynchronous: on a busy machine, threads keep running for a while.
        let options = WaitIdOptions::STOPPED | WaitIdOptions::EXITED | WaitIdOptions::NOWAIT;
        rustix::io::retry_on_intr(|| waitid(WaitId::Pid(Pid::from_child(&self.child)), options))?;
        Ok(())
    }

    /// Resumes the process with SIGCONT.
    pub fn thaw(&mut self) -> Result<()> {
        self.frozen = None;
        self.signal(Signal::CONT)
    }

    /// Whether the process is frozen.
    pub fn is_frozen(&self) -> bool {
        self.frozen.is_some()
    }

    fn signal(&self, signal: Signal) -> Result<()> {
        let pid = i32::try_from(self.child.id()).ok().and_then(Pid::from_raw);
        kill_process(pid.context("invalid child process id")?, signal)?;
        Ok(())
    }
}

impl Drop for NodeProcess {
    fn drop(&mut self) {
        // Both fail only if the process has already exited.
        let _ = self.child.kill();
        let _ = self.child.wait();
    }
}

/// Locates the `highwater` binary: `HIGHWATER_BIN`, else the current executable's directory or its
/// parent.
pub fn find_binary() -> Result<PathBuf> {
    if let Some(path) = std::env::var_os("HIGHWATER_BIN") {
        return Ok(path.into());
    }
    let own = std::env::current_exe()?;
    for directory in own.ancestors().skip(1).take(2) {
        let candidate = directory.join("highwater");
        if candidate.is_file() {
            return Ok(candidate);
        }
    }
    bail!(
        "no `highwater` binary near {}; build it, set HIGHWATER_BIN or use `in_one_process()`",
        own.display()
    )
}
