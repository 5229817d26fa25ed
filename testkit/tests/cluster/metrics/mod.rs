//! Tests of the metrics endpoint and the request log on in-process clusters.

mod endpoint;
mod families;
mod fixture;
mod requests;

/// Whether the broker uses `sendfile` and reads process metrics from `/proc`.
pub(crate) fn uses_linux_io() -> bool {
    let switch = std::env::var("HIGHWATER_PORTABLE_IO").unwrap_or_default();
    cfg!(target_os = "linux") && matches!(switch.as_str(), "" | "0")
}
