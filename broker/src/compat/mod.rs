//! Released names of items that have moved or been renamed.

pub(crate) mod config;
pub(crate) mod core;
#[cfg(feature = "host")]
mod exporter;
#[cfg(feature = "host")]
pub(crate) mod host;
