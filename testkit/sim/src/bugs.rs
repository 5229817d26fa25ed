//! Selects the historical bugs ([`replication::bugs`]) that simulated nodes have.

use anyhow::Result;
use replication::bugs::Bug;

#[doc(hidden)]
pub use crate::compat::bugs::*;

/// Gives exactly these bugs to the simulation that runs on the current thread. Creating a simulation
/// replaces them with its [`SimConfig::bugs`](crate::SimConfig::bugs). Real nodes are not affected.
///
/// # Errors
/// Never.
pub fn switch_on(bugs: &[Bug]) -> Result<()> {
    replication::bugs::select(bugs);
    Ok(())
}
