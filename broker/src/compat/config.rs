//! Released names in `config`.

pub use crate::config::ObservabilityConfig as SeeingConfig;
