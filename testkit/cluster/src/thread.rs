//! An in-process node with its own runtime, so that it can be killed and frozen independently.

use std::collections::BTreeMap;
use std::fs::{File, TryLockError};
use std::path::{Path, PathBuf};
use std::sync::mpsc;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use broker::config::BrokerConfig;
use tokio::runtime::Runtime;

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
/// A freeze blocks the worker, so sockets stay open but nothing responds. The controller's thread
/// keeps ticking, but cannot send or receive.
///
/// Unlike a child process, the node shares this process's memory, file descriptors and log output.
#[derive(Debug)]
pub struct NodeThread {
    /// `None` once the node is being killed.
    runtime: Option<Runtime>,
    task: NodeTask,
    /// The directories that the node locks.
    dirs: Vec<PathBuf>,
    /// Present while frozen. Dropping it unblocks the worker.
    gate: Option<mpsc::Sender<()>>,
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
        let runtime = single_worker_runtime(&format!("node-{}", config.node_id))?;
        let dirs = config.log.dirs.iter().chain([&config.log.metadata_dir]).cloned().collect();
        let task = NodeTask::spawn(&runtime, config, cluster_id);
        Ok(NodeThread { runtime: Some(runtime), task, dirs, gate: None })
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
        while !self.task.try_release() {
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
        if let Some(runtime) = self.runtime.take() {
            runtime.shutdown_background();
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

    /// Freezes the node and returns once its worker is blocked.
    ///
    /// # Errors
    /// The node is already frozen, or its worker does not yield within 10 seconds.
    pub fn freeze(&mut self) -> Result<()> {
        let runtime = self.runtime.as_ref().context("the node has exited")?;
        ensure!(self.gate.is_none(), "the node is already frozen");
        let (gate, closed) = mpsc::channel::<()>();
        let (notify, frozen) = mpsc::channel();
        runtime.spawn(async move {
            let _ = notify.send(());
            // Blocks the only worker until the gate is dropped.
            let _ = closed.recv();
        });
        frozen.recv_timeout(FAULT_TIMEOUT).context("the node is too busy to be frozen")?;
        self.gate = Some(gate);
        Ok(())
    }

    /// Resumes a frozen node.
    pub fn thaw(&mut self) {
        self.gate = None;
    }

    /// Whether the node is frozen.
    pub fn is_frozen(&self) -> bool {
        self.gate.is_some()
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
    tokio::runtime::Builder::new_multi_thread()
        .worker_threads(1)
        .thread_name(name)
        .enable_all()
        .build()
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
