//! Helpers shared by the integration tests.

pub mod certificates;
pub mod clients;
pub mod kafka;
pub mod model;
pub mod permit;
pub mod process;
pub mod secured;
pub mod topics;
pub mod volume;

use std::path::Path;
use std::time::{Duration, Instant};

use testkit::real::{Cluster, ClusterBuilder};

/// The binary under test.
pub const BINARY: &str = env!("CARGO_BIN_EXE_highwater");

/// Bounds every wait. Only a failing test waits this long.
pub const TIMEOUT: Duration = Duration::from_secs(90);

pub fn workspace_root() -> &'static Path {
    Path::new(env!("CARGO_MANIFEST_DIR")).parent().expect("the workspace root")
}

/// Reads a variable that configures the tests. An empty value counts as unset.
pub fn env_var(name: &str) -> Option<String> {
    let value = std::env::var_os(name).filter(|value| !value.is_empty())?;
    Some(value.to_string_lossy().into_owned())
}

/// Three child processes with default settings.
pub fn cluster() -> ClusterBuilder {
    Cluster::builder().binary(BINARY).timeout(TIMEOUT)
}

/// The `broker.session.timeout.ms` of [`Presets::fast_failover`].
pub const SESSION_TIMEOUT: Duration = Duration::from_secs(3);

/// Sets of timeouts that are short, but do not expire merely because the machine is busy.
pub trait Presets {
    /// Replaces a dead broker or controller within seconds.
    fn fast_failover(self) -> Self;
    /// Rebalances consumer groups and expires their members within seconds.
    fn fast_groups(self) -> Self;
}

impl Presets for ClusterBuilder {
    fn fast_failover(self) -> Self {
        self.set("broker.session.timeout.ms", SESSION_TIMEOUT.as_millis())
            .set("broker.heartbeat.interval.ms", 300)
            .set("controller.quorum.election.timeout.ms", 500)
            .set("controller.quorum.fetch.timeout.ms", 1000)
            .set("replica.fetch.backoff.ms", 100)
    }

    fn fast_groups(self) -> Self {
        self.set("default.replication.factor", 3)
            .set("offsets.topic.num.partitions", 6)
            .set("group.initial.rebalance.delay.ms", 200)
            .set("group.min.session.timeout.ms", 1000)
            .set("group.consumer.min.session.timeout.ms", 1000)
            .set("group.consumer.session.timeout.ms", 10_000)
            .set("group.consumer.min.heartbeat.interval.ms", 100)
            .set("group.consumer.heartbeat.interval.ms", 500)
    }
}

/// Retries `attempt` until it succeeds. Panics with its last error after [`TIMEOUT`].
#[track_caller]
pub fn retry<T>(what: &str, mut attempt: impl FnMut() -> anyhow::Result<T>) -> T {
    let deadline = Instant::now() + TIMEOUT;
    let mut backoff = Duration::from_millis(5);
    loop {
        match attempt() {
            Ok(value) => return value,
            Err(error) => {
                assert!(Instant::now() < deadline, "timed out waiting for {what}: {error:#}")
            }
        }
        std::thread::sleep(backoff);
        backoff = Duration::from_millis(100).min(backoff * 2);
    }
}

/// Polls `condition` until it holds. Panics after [`TIMEOUT`].
#[track_caller]
pub fn wait_for(what: &str, mut condition: impl FnMut() -> bool) {
    retry(what, || if condition() { Ok(()) } else { anyhow::bail!("the condition is false") });
}
