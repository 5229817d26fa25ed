//! Selects the historical bugs ([`replication::bugs`]) that simulated nodes have.

pub use replication::bugs::enable;

#[doc(hidden)]
#[allow(deprecated)]
pub use crate::compat::bugs::*;
