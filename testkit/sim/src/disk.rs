//! The simulated disk and its faults, re-exported from [`storage::memory`].

pub(crate) use storage::memory::crc_protected_positions;
pub use storage::memory::{CrashKind, IoFaultKind, IoOperation, OneShotFault, SimDisk, SimFile};

#[doc(hidden)]
#[allow(deprecated)]
pub use crate::compat::disk::*;
