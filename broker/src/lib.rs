//! A Kafka broker: configuration, request handling, replica management and the host that runs them.
//!
//! To run a node, build a [`config::BrokerConfig`] and pass it to `host::Node::start`. The
//! simulator passes it to [`assembly`], and drives [`handlers`] and [`core`] directly.
//!
//! Each layer depends only on those below it:
//!
//! | module | responsibility | needs `host` |
//! |---|---|---|
//! | `host` | starts and stops a node; connects the core to tokio, TCP and gRPC | yes |
//! | `metrics` | Prometheus endpoint, request log, trace file | yes |
//! | `network` | listeners, connections, framing, zero-copy responses | yes |
//! | [`assembly`] | builds the core and the controller from the configuration, for both hosts | no |
//! | [`config`] | properties and environment variables, validated into typed settings | no |
//! | [`handlers`] | one handler per Kafka API | no |
//! | [`core`] | coordinator runtime, replica manager, log manager, broker lifecycle | no |
//!
//! The remaining modules are utilities that depend on none of these layers.
//!
//! # Features
//!
//! `host` (default) enables everything that needs sockets, threads, TLS or OS randomness. Without
//! it the crate builds for `wasm32-unknown-unknown`.

pub mod assembly;
// Only this workspace is compiled by its own Clippy run, so users see no deprecation.
#[cfg_attr(clippy, deprecated = "use the successor that this adapter calls")]
mod compat;
// The test runner would call deprecated functions if these tests were inside `compat`.
#[cfg(test)]
#[allow(deprecated)]
#[path = "compat/core/tests.rs"]
mod compat_tests;
pub mod config;
// Without the host, nothing reads the statistics behind the metrics.
#[cfg_attr(not(feature = "host"), allow(dead_code))]
pub mod core;
pub mod counting;
pub mod handlers;
#[cfg(feature = "host")]
pub mod host;
#[cfg(feature = "host")]
#[doc(hidden)]
pub mod http_server;
#[doc(hidden)]
pub mod internal;
pub mod log_levels;
#[cfg(feature = "host")]
pub mod metrics;
#[cfg(feature = "host")]
pub mod network;
#[cfg(feature = "host")]
pub mod open_files;
#[cfg(feature = "host")]
mod platform;
pub mod tls;
