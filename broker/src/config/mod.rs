//! Node configuration. Properties files, `KAFKA_` environment variables and `--set` pairs are
//! merged and validated into a typed [`BrokerConfig`].
//!
//! [`controller::config::ConfigCatalogue`] defines the keys with their types, defaults and ranges.
//! This module converts the values, parses listeners and checks keys against each other. Invalid
//! values prevent startup and are reported together, as are access restrictions that Highwater
//! cannot enforce. Any other key that has no effect produces one warning.
//!
//! A module imports only from its own row or those below it, and never in a cycle:
//!
//! | layer | modules |
//! |---|---|
//! | entry points | `sources` collects a node's settings, `generated_login` adds a login to them, and `load` turns them into a configuration |
//! | validation | `checks`, `warnings` |
//! | the whole | `broker_config` |
//! | one section each | `authentication*`, `listeners`, `tls`, `roles`, `connections`, `network`, `groups`, `transactions`, `observability`, `providers` |
//! | typed access | `reader` |
//! | text | `properties`, `environment`, `merge`, `endpoint`, `report` |
//!
//! ```
//! use broker::config::{BrokerConfig, properties};
//!
//! let settings = properties::parse(
//!     "node.id=1
//!      process.roles=broker,controller
//!      listeners=PLAINTEXT://127.0.0.1:9092,CONTROLLER://127.0.0.1:9093
//!      controller.listener.names=CONTROLLER
//!      controller.quorum.voters=1@127.0.0.1:9093",
//! )?;
//! let (config, warnings) = BrokerConfig::from_settings(&settings)?;
//! assert!(config.roles.controller && warnings.is_empty());
//! # Ok::<(), Box<dyn std::error::Error>>(())
//! ```

#[cfg(feature = "host")]
mod authentication;
#[cfg(feature = "host")]
mod authentication_environment;
mod authentication_keys;
mod broker_config;
mod checks;
mod connections;
mod endpoint;
pub mod environment;
#[cfg(feature = "host")]
mod generated_login;
mod groups;
mod listeners;
mod load;
mod merge;
mod network;
mod observability;
pub mod properties;
#[cfg(feature = "host")]
mod providers;
mod reader;
mod report;
mod roles;
#[cfg(feature = "host")]
mod sources;
mod tls;
mod transactions;
mod warnings;

#[cfg(feature = "host")]
pub(crate) use authentication::parse_initial_users;
pub use broker_config::{
    BrokerConfig, FetchConfig, LivenessConfig, LogConfig, QuorumConfig, ReplicationConfig,
    TopicCreationConfig,
};
#[cfg(feature = "host")]
pub(crate) use connections::{ConnectionConfigs, ConnectionQuotas};
pub(crate) use connections::{limited_listener, reject_controller_limit};
pub use controller::config::{Redacted, Support, is_sensitive};
pub use endpoint::{Endpoint, HostAndPort, SecurityProtocol, Voter};
#[cfg(feature = "host")]
pub use generated_login::GeneratedLogin;
pub use listeners::ListenersConfig;
pub use merge::merge;
pub use network::{ConnectionLimits, ListenerAddress, NetworkSettings};
pub use observability::ObservabilityConfig;
#[cfg(feature = "host")]
pub(crate) use reader::listener_prefix;
pub use report::{ConfigErrors, ConfigWarning};
pub use roles::Roles;
#[cfg(feature = "host")]
pub use sources::{Assembled, Sources, erases_critical_value, is_conflict, read_properties};
#[cfg(feature = "host")]
pub use tls::client_tls_settings;
#[cfg(feature = "host")]
pub(crate) use tls::reload_tls_settings;

#[doc(hidden)]
#[allow(deprecated)]
pub use crate::compat::config::*;

#[cfg(all(test, feature = "host"))]
mod authentication_tests;
#[cfg(test)]
mod key_tests;
#[cfg(test)]
mod safety_tests;
#[cfg(test)]
mod tests;
#[cfg(test)]
mod tls_tests;
