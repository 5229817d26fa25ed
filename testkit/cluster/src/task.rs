//! Runs one node as a tokio task and controls it from synchronous code.

use std::sync::{Arc, Weak};
use std::time::{Duration, Instant};

use anyhow::{Result, bail, ensure};
use broker::config::BrokerConfig;
use broker::core::Broker;
use broker::host::{Node, NodeOptions};
use controller::node::NodeStatus;
use parking_lot::Mutex;
use tokio::runtime::Runtime;
use tokio::sync::watch;
use tokio::task::JoinHandle;

pub(crate) const POLL_INTERVAL: Duration = Duration::from_millis(1);

/// The phases of a node's life, in order.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug, Default)]
pub(crate) enum Phase {
    #[default]
    Starting,
    Running,
    /// The broker has shut down, but the controller still serves other brokers.
    BrokerStopped,
    Stopped,
}

#[derive(Debug, Default)]
struct Status {
    phase: Phase,
    failure: Option<String>,
    /// Closes when the controller's thread exits.
    controller: Option<watch::Receiver<NodeStatus>>,
    core: Weak<Broker>,
}

/// Handle to the task that owns a node.
#[derive(Debug)]
pub(crate) struct NodeTask {
    /// The task keeps a sender too, so dropping this handle never triggers a clean shutdown.
    target: watch::Sender<Phase>,
    status: Arc<Mutex<Status>>,
    handle: JoinHandle<()>,
}

impl NodeTask {
    pub(crate) fn spawn(runtime: &Runtime, config: BrokerConfig, cluster_id: &str) -> NodeTask {
        let target = watch::Sender::new(Phase::Running);
        let status = Arc::<Mutex<Status>>::default();
        let options = NodeOptions::new(cluster_id);
        let handle = runtime.spawn(run(config, options, status.clone(), target.clone()));
        NodeTask { target, status, handle }
    }

    /// Signals the node to shut down as far as `phase`, without waiting.
    pub(crate) fn request(&self, phase: Phase) {
        self.target.send_replace(phase);
    }

    /// Whether the node has reached `phase`, or has exited and never will.
    pub(crate) fn has_reached(&self, phase: Phase) -> bool {
        self.handle.is_finished() || self.status.lock().phase >= phase
    }

    /// Whether the node has opened its logs and ports. It may have exited since.
    pub(crate) fn has_started(&self) -> bool {
        self.status.lock().phase != Phase::Starting
    }

    pub(crate) fn wait_for(&self, phase: Phase, timeout: Duration) -> Result<()> {
        let started = Instant::now();
        while !self.has_reached(phase) {
            ensure!(started.elapsed() < timeout, "the node did not stop within {timeout:?}");
            std::thread::sleep(POLL_INTERVAL);
        }
        Ok(())
    }

    /// Returns the node's fatal error as soon as it has one. It may still be shutting down.
    pub(crate) fn check(&self) -> Result<()> {
        let is_finished = self.handle.is_finished();
        let status = self.status.lock();
        if let Some(failure) = &status.failure {
            bail!("{failure}");
        }
        ensure!(!is_finished || status.phase == Phase::Stopped, "the node panicked");
        Ok(())
    }

    pub(crate) fn stop(&self, timeout: Duration) -> Result<()> {
        self.request(Phase::Stopped);
        self.wait_for(Phase::Stopped, timeout)?;
        self.check()
    }

    /// Frees a node whose runtime was shut down, and returns whether nothing of it remains.
    pub(crate) fn try_release(&self) -> bool {
        if !self.handle.is_finished() {
            return false;
        }
        let status = self.status.lock();
        if let Some(core) = status.core.upgrade() {
            // Delayed requests and the broker hold references to each other.
            core.drop_pending_requests();
        }
        status.core.strong_count() == 0
            && status.controller.as_ref().is_none_or(|status| status.has_changed().is_err())
    }
}

async fn run(
    config: BrokerConfig,
    options: NodeOptions,
    status: Arc<Mutex<Status>>,
    target: watch::Sender<Phase>,
) {
    // A broker-only node can wait for the controllers, but only before it opens any log. A node
    // with a controller must finish starting, because other brokers need it to shut down.
    let is_broker_only = !config.roles.controller;
    let started = tokio::select! {
        biased;
        started = Node::start(config, options) => started,
        () = requested(&target, Phase::BrokerStopped), if is_broker_only => {
            status.lock().phase = Phase::Stopped;
            return;
        }
    };
    let mut node = match started {
        Ok(node) => node,
        Err(error) => {
            status.lock().failure = Some(error_chain(&error));
            return;
        }
    };
    *status.lock() = Status {
        phase: Phase::Running,
        failure: None,
        controller: node.controller_status(),
        core: node.broker().map(Arc::downgrade).unwrap_or_default(),
    };
    tokio::select! {
        failure = node.wait_for_failure() => status.lock().failure = Some(failure.to_string()),
        () = requested(&target, Phase::BrokerStopped) => {
            node.stop_broker().await;
            status.lock().phase = Phase::BrokerStopped;
            requested(&target, Phase::Stopped).await;
        }
    }
    node.stop().await;
    status.lock().phase = Phase::Stopped;
}

async fn requested(target: &watch::Sender<Phase>, phase: Phase) {
    // The channel cannot close while `target` is borrowed.
    let _ = target.subscribe().wait_for(|target| *target >= phase).await;
}

/// Formats an error with its causes, skipping causes that an outer message already includes.
pub fn error_chain(error: &dyn std::error::Error) -> String {
    let mut text = error.to_string();
    for cause in std::iter::successors(error.source(), |cause| cause.source()) {
        if !text.contains(&cause.to_string()) {
            text = format!("{text}: {cause}");
        }
    }
    text
}

#[cfg(test)]
mod tests {
    #[test]
    fn each_cause_is_printed_once() {
        for context in ["cannot read x: disk full", "cannot read x"] {
            let error = anyhow::anyhow!("disk full").context(context);
            assert_eq!(super::error_chain(&*error), "cannot read x: disk full");
        }
    }
}
