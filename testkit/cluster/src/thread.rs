//! An in-process node with its own runtime, so that it can be killed and frozen independently.

use std::collections::BTreeMap;
use std::fs::{File, TryLockError};
use std::path::{Path, PathBuf};
use std::sync::mpsc;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, bail, ensure};
use broker::config::BrokerConfig;
use controller::gate::Gate;
use tokio::runtime::{Builder, Runtime};

use crate::proxy::ACCEPT_BACKOFF;
use crate::runtime::{runtime_builder, shut_down_runtime};
use crate::task::{NodeTask, POLL_INTERVAL, Phase};

/// Time allowed for a kill or a freeze to take effect.
const FAULT_TIMEOUT: Duration = Duration::from_secs(10);
/// Time allowed for a killed node to release its directories.
const UNLOCK_TIMEOUT: Duration = Duration::from_secs(2);

/// A node running on a single-worker runtime in this process. Dropping it kills the node.
///
/// A kill shuts the runtime down. As with SIGKILL, no peer is notified, nothing is flushed, and
/// written data stays in the page cache.
///
/// A freeze blocks the worker, so sockets stay open but nothing responds.
///
/// Both faults reach the node's other threads through its gate, at their next file operation, send
/// or controller step.
///
/// Unlike a child process, the node shares this process's memory, file descriptors and log output.
#[derive(Debug)]
pub struct NodeThread {
    /// `None` once the node is being killed.
    runtime: Option<Runtime>,
    pub(crate) task: NodeTask,
    /// The directories that the node locks.
    dirs: Vec<PathBuf>,
    gate: Gate,
    /// Present while frozen. Dropping it unblocks the worker.
    frozen_worker: Option<mpsc::Sender<()>>,
}

impl NodeThread {
    /// Starts a node without waiting for it to become ready.
    ///
    /// # Errors
    /// The configuration is invalid. Later failures are reported by [`NodeThread::is_running`].
    pub fn start(settings: &BTreeMap<String, String>, cluster_id: &str) -> Result<NodeThread> {
        Self::spawn(BrokerConfig::from_settings(settings)?.0, cluster_id)
    }

    pub(crate) fn spawn(config: BrokerConfig, cluster_id: &str) -> Result<NodeThread> {
        let gate = Gate::default();
        let installed = gate.clone();
        let runtime = single_worker(&format!("node-{}", config.node_id))
            .on_thread_start(move || installed.install())
            .build()?;
        let dirs = config.log.dirs.iter().chain([&config.log.metadata_dir]).cloned().collect();
        let task = NodeTask::spawn(&runtime, config, cluster_id);
        Ok(NodeThread { runtime: Some(runtime), task, dirs, gate, frozen_worker: None })
    }

    /// Whether the node is running. A frozen node counts as running.
    ///
    /// # Errors
    /// The error that made the node exit.
    pub fn is_running(&self) -> Result<bool> {
        if !self.task.has_reached(Phase::Stopped) {
            return Ok(true);
        }
        self.task.check().map(|()| false)
    }

    /// Crashes the node and waits until its memory is freed and its files are closed and unlocked.
    ///
    /// # Errors
    /// Part of the node is still alive after 10 seconds.
    pub fn kill(mut self) -> Result<()> {
        self.shut_down_runtime();
        let deadline = Instant::now() + FAULT_TIMEOUT;
        while !(self.gate.drain(Duration::ZERO) && self.task.try_release()) {
            ensure!(
                Instant::now() < deadline,
                "killed node is still alive after {FAULT_TIMEOUT:?}"
            );
            std::thread::sleep(POLL_INTERVAL);
        }
        // Another thread may still be dropping the broker. A node that failed to start never had
        // the locks, so a timeout is not an error.
        let deadline = Instant::now() + UNLOCK_TIMEOUT;
        while self.dirs.iter().any(|dir| is_locked(dir)) && Instant::now() < deadline {
            std::thread::sleep(POLL_INTERVAL);
        }
        Ok(())
    }

    pub(crate) fn shut_down_runtime(&mut self) {
        self.gate.kill();
        if let Some(runtime) = self.runtime.take() {
            shut_down_runtime(runtime);
        }
        // Thaw last, so that a frozen worker wakes up to a runtime that is shutting down.
        self.thaw();
    }

    /// Shuts the node down cleanly, thawing it if necessary.
    ///
    /// # Errors
    /// The node fails or does not stop within `timeout`.
    pub fn stop(mut self, timeout: Duration) -> Result<()> {
        self.thaw();
        self.task.stop(timeout)?;
        self.kill()
    }

    /// Freezes the node and returns once its worker is blocked and its other threads are held at the
    /// gate.
    ///
    /// # Errors
    /// The node is already frozen, or one of its threads does not stop within 10 seconds.
    pub fn freeze(&mut self) -> Result<()> {
        let runtime = self.runtime.as_ref().context("the node has exited")?;
        ensure!(!self.is_frozen(), "the node is already frozen");
        let (worker, thawed) = mpsc::channel::<()>();
        let (notify, frozen) = mpsc::channel();
        runtime.spawn(async move {
            let _ = notify.send(());
            // Blocks the only worker until the sender is dropped.
            let _ = thawed.recv();
        });
        frozen.recv_timeout(FAULT_TIMEOUT).context("the node is too busy to be frozen")?;
        // The gate closes second, or the worker could be waiting for a lock that is held there.
        self.gate.set_frozen(true);
        if !self.gate.drain(FAULT_TIMEOUT) {
            self.thaw();
            bail!("the node cannot be frozen: a file operation has taken over {FAULT_TIMEOUT:?}");
        }
        self.frozen_worker = Some(worker);
        Ok(())
    }

    /// Resumes a frozen node.
    pub fn thaw(&mut self) {
        self.gate.set_frozen(false);
        self.frozen_worker = None;
    }

    /// Whether the node is frozen.
    pub fn is_frozen(&self) -> bool {
        self.frozen_worker.is_some()
    }
}

impl Drop for NodeThread {
    fn drop(&mut self) {
        self.shut_down_runtime();
    }
}

fn is_locked(dir: &Path) -> bool {
    File::open(dir.join(".lock")).is_ok_and(|file| {
        let result = file.try_lock();
        // Closing is not enough if a child process that is being spawned has inherited the file.
        let _ = file.unlock();
        matches!(result, Err(TryLockError::WouldBlock))
    })
}

pub(crate) fn single_worker_runtime(name: &str) -> std::io::Result<Runtime> {
    single_worker(name).build()
}

fn single_worker(name: &str) -> Builder {
    let mut builder = runtime_builder();
    builder.worker_threads(1).thread_name(name);
    builder
}

/// Hands a bound socket to a runtime.
pub(crate) fn listen_on(
    runtime: &Runtime,
    listener: std::net::TcpListener,
) -> std::io::Result<tokio::net::TcpListener> {
    listener.set_nonblocking(true)?;
    let _context = runtime.enter();
    tokio::net::TcpListener::from_std(listener)
}

/// Drives each connection on a task of its own.
pub(crate) async fn accept_all<F: Future<Output = Option<()>> + Send + 'static>(
    listener: tokio::net::TcpListener,
    drive: impl Fn(tokio::net::TcpStream) -> F,
) {
    loop {
        match listener.accept().await {
            Ok((stream, _)) => drop(tokio::spawn(drive(stream))),
            Err(_) => tokio::time::sleep(ACCEPT_BACKOFF).await,
        }
    }
}
