//! Helpers shared by the integration tests.

pub mod certificates;
pub mod clients;
pub mod kafka;
pub mod load;
pub mod model;
pub mod permit;
pub mod process;
pub mod secured;
pub mod topics;
pub mod volume;

use std::path::Path;
use std::time::{Duration, Instant};

use testkit::real::{Cluster, ClusterBuilder};

pub use load::{Presets, SESSION_TIMEOUT};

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

/// Three child processes with Kafka's default settings. They imitate the release in `IMITATED_KAFKA`.
pub fn cluster() -> ClusterBuilder {
    let builder = Cluster::builder().with_kafka_min_isr().binary(BINARY).timeout(TIMEOUT);
    match env_var("IMITATED_KAFKA") {
        Some(version) => builder.set("highwater.kafka.version", version),
        None => builder,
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
