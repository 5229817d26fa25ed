//! Enables historical bugs ([`replication::bugs`]) in builds with the `historical-bugs` feature.

use anyhow::{Result, ensure};
use replication::bugs::Bug;

/// Checks that this build can enable `bugs`.
///
/// # Errors
/// If `bugs` is not empty and the `historical-bugs` feature is off.
pub fn ensure_built_in(bugs: &[Bug]) -> Result<()> {
    ensure!(
        bugs.is_empty() || cfg!(feature = "historical-bugs"),
        "this build has no historical bugs; rebuild with: \
         cargo build --release --features historical-bugs"
    );
    Ok(())
}

/// Enables exactly these bugs on the current thread.
///
/// # Errors
/// See [`ensure_built_in`].
pub fn switch_on(bugs: &[Bug]) -> Result<()> {
    #[cfg(feature = "historical-bugs")]
    replication::bugs::set(bugs);
    ensure_built_in(bugs)
}
