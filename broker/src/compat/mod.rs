//! Released names of items that have moved or been renamed.

pub(crate) mod config;
#[cfg(feature = "host")]
pub(crate) mod host;
