//! Background tasks that drive the core: timers, heartbeats and committed metadata.

use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use controller::client::{ControllerClient, MetadataUpdate};
use controller::internal::RunningClock;
use controller::tasks::TaskGroup;
use controller::{ClusterImage, ImageDelta};
use fetcher::host::run_blocking;
use protocol::Offset;
use tokio::sync::watch;

use super::connection_limits::ConnectionLimitUpdater;
use super::errors::DirsFailure;
use super::links::WakeUp;
use super::observability::Observability;
use super::security::NodeSecurity;
use crate::core::Broker;
use crate::core::host::Clock;

/// Minimum interval between lifecycle polls, used while a controller response is outstanding.
const MIN_POLL_INTERVAL: Duration = Duration::from_millis(100);

pub(super) const METADATA_TASK: &str = "the metadata task";

/// Detects log directory failures that the broker cannot survive (C08).
pub(super) struct LogDirMonitor {
    /// The metadata log directory, if this node is also a controller.
    pub(super) metadata_dir: Option<PathBuf>,
    /// Receives the first fatal failure.
    pub(super) failed: watch::Sender<Option<DirsFailure>>,
}

impl LogDirMonitor {
    fn check(&self, core: &Broker) {
        let replicas = &core.replicas;
        let failed = self.metadata_dir.as_ref().filter(|dir| replicas.logs().has_dir_failed(dir));
        let failure = if replicas.logs().have_all_dirs_failed() {
            DirsFailure::All
        } else if let Some(dir) = failed {
            DirsFailure::Metadata(dir.clone())
        } else if core.lifecycle.is_dir_failure_unreported(core.host.clock.now().monotonic) {
            DirsFailure::Untold
        } else {
            return;
        };
        self.failed.send_if_modified(|reported| {
            reported.is_none().then(|| *reported = Some(failure)).is_some()
        });
    }
}

/// Ticks the core at each deadline it requests, until `stopped` is set.
pub(super) async fn tick(
    core: Arc<Broker>,
    wake_up: Arc<WakeUp>,
    mut stopped: watch::Receiver<bool>,
    dirs: LogDirMonitor,
) {
    while !*stopped.borrow() {
        wake_up.begin();
        let next = wake_up.end(core.on_tick());
        dirs.check(&core);
        let now = core.host.clock.now().monotonic;
        // Padded so that a millisecond-resolution timer does not fire before the deadline.
        let pause = next.since(now) + Duration::from_micros(500);
        if next <= now {
            tokio::task::yield_now().await;
            continue;
        }
        tokio::select! {
            () = tokio::time::sleep(pause) => {}
            () = wake_up.changed() => {}
            _ = stopped.changed() => {}
        }
    }
}

/// Sends heartbeats until `stopped` is set. This is a separate task so that a long tick, caused by
/// a huge group, does not get the broker fenced.
pub(super) async fn send_heartbeats(core: Arc<Broker>, mut stopped: watch::Receiver<bool>) {
    while !*stopped.borrow() {
        let now = core.host.clock.now();
        let next = core.lifecycle.on_tick(now).unwrap_or(now.monotonic);
        tokio::select! {
            () = tokio::time::sleep(next.since(now.monotonic).max(MIN_POLL_INTERVAL)) => {}
            _ = stopped.changed() => {}
        }
    }
}

/// Keeps a [`RunningClock`] advancing while the broker is idle.
pub(super) async fn read_clock(clock: Arc<dyn Clock>) {
    loop {
        clock.now();
        tokio::time::sleep(RunningClock::READ_INTERVAL).await;
    }
}

/// Host components that also react to metadata changes.
pub(super) struct Observers {
    pub(super) connections: Arc<ConnectionLimitUpdater>,
    pub(super) security: Arc<NodeSecurity>,
    pub(super) observability: Arc<Observability>,
}

/// Applies committed metadata in order. All available batches are merged into one delta, so that a
/// broker that is catching up changes each replica's role only once. A broker that cannot
/// follow the metadata would serve stale leaders, so that fails the node.
pub(super) async fn apply_metadata(
    core: Arc<Broker>,
    client: ControllerClient,
    applied: watch::Sender<Offset>,
    observers: Observers,
) {
    let mut stream = client.metadata_stream(Offset::ZERO);
    let mut image = ClusterImage::default();
    let mut committed: Option<Offset> = None;
    while let Some(update) = stream.next().await {
        let before = image.clone();
        let mut delta = ImageDelta::default();
        let mut snapshot = false;
        let mut next = Some(update);
        while let Some(update) = next {
            match update {
                MetadataUpdate::Snapshot(newer) => {
                    image = *newer;
                    snapshot = true;
                }
                MetadataUpdate::Batch { offset, epoch, records } => {
                    if let Err(error) = image.apply_batch(offset, epoch, &records, &mut delta) {
                        let cause = format!("cannot apply the batch at offset {offset}: {error}");
                        TaskGroup::current().fail(METADATA_TASK, &cause);
                        return;
                    }
                }
                MetadataUpdate::Status { high_watermark, .. } => committed = Some(high_watermark),
            }
            next = stream.try_next();
        }
        if snapshot {
            delta = ImageDelta::between(&before, &image);
        }
        let caught_up = committed.is_some_and(|committed| image.offset() >= committed);
        observers.connections.on_metadata(&image, core.replicas.static_configs());
        // These read keystores and create logs.
        run_blocking(|| {
            observers.security.on_metadata(&image, &delta);
            core.on_metadata(image.clone(), &delta, caught_up);
        });
        observers.observability.on_metadata(&image, core.replicas.static_configs());
        let _ = applied.send(image.offset());
    }
    let cause = format!(
        "the controllers belong to another cluster than this node's, {}; check CLUSTER_ID and the \
         controller addresses",
        core.cluster_id
    );
    TaskGroup::current().fail(METADATA_TASK, &cause);
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::handlers::testing::TestBroker;

    #[tokio::test]
    async fn heartbeats_do_not_wait_for_a_long_tick() {
        let broker = TestBroker::new();
        let (stop, stopped) = watch::channel(false);
        let heartbeats = tokio::spawn(send_heartbeats(broker.core.clone(), stopped));
        // The broker is never ticked, as if a tick were stuck.
        while broker.calls().is_empty() {
            tokio::task::yield_now().await;
        }
        stop.send(true).unwrap();
        heartbeats.await.unwrap();
    }
}
