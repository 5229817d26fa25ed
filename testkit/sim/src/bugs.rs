//! The switch of the historical bugs ([`replication::bugs`]), which only some builds have.

use anyhow::{Result, ensure};
use replication::bugs::Bug;

/// Whether this build can have these bugs on.
///
/// # Errors
/// When it cannot, with how to make one that can.
pub fn ensure_built_in(bugs: &[Bug]) -> Result<()> {
    ensure!(
        bugs.is_empty() || cfg!(feature = "historical-bugs"),
        "this build has no historical bugs; build one that has: \
         cargo build --release --features historical-bugs"
    );
    Ok(())
}

/// Has these bugs on in this thread from now on, and no others.
///
/// # Errors
/// As [`ensure_built_in`].
pub fn switch_on(bugs: &[Bug]) -> Result<()> {
    #[cfg(feature = "historical-bugs")]
    replication::bugs::set(bugs);
    ensure_built_in(bugs)
}
