//! Share groups (KIP-932).

mod config;

pub use config::ShareGroupConfig;
