//! Selects the historical bugs ([`replication::bugs`]) that simulated nodes have.

pub use replication::bugs::enable;

#[doc(hidden)]
pub use crate::compat::bugs::*;
