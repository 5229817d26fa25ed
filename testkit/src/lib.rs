//! Kafka-compatible clusters for tests, with fault injection and correctness checkers.
//!
//! This starts three brokers in the test's own process, stops the leader of a partition, and checks
//! that an acknowledged record survives:
//!
//! ```
//! use std::time::Duration;
//!
//! use testkit::client::batch_of;
//! use testkit::model::{Action, Condition};
//! use testkit::real::Cluster;
//!
//! let mut cluster = Cluster::builder().brokers(3).in_one_process().start()?;
//! let config = [("min.insync.replicas", "2")];
//! cluster.perform(&Action::create_topic("orders", &[&[1, 2, 3]], &config))?;
//!
//! // Any Kafka client can connect to `cluster.bootstrap()`.
//! let batch = batch_of(&[b"first order"])?;
//! let response = cluster.client(1)?.produce("orders", 0, -1, batch, Duration::from_secs(30))?;
//! assert_eq!(response.error_code, 0);
//!
//! cluster.perform(&Action::stop(1))?;
//! cluster.wait(Condition::on("orders", 0).not_leader(1).values(&["first order"]))?;
//! # anyhow::Ok(())
//! ```
//!
//! # Layout
//!
//! This crate is a facade over five others. Depend on it instead of on them.
//!
//! | modules | purpose | crate |
//! |---|---|---|
//! | [`real`], [`metrics`] | Clusters with real sockets and files | `testkit-cluster` |
//! | [`model`] | Actions and snapshots | `testkit-model` |
//! | [`sim`] | The deterministic simulator | `testkit-sim` |
//! | [`client`], [`group`], [`producer`] | Low-level Kafka clients | `testkit-client` |
//! | [`invariants`], [`history`], [`online`], [`trace`] | Checkers and traces | `testkit-checker` |
//!
//! [`harness`] lets one test run on the simulator, a real cluster or Apache Kafka.
//!
//! Without the default `host` feature, the crate has no real clusters or networked clients, and
//! compiles for WebAssembly.
//!
//! # Historical bugs
//!
//! `SimSetup::with_bugs` lets a simulation reintroduce past Kafka replication bugs, to show that the
//! checkers detect them. Real nodes never have them. The `historical-bugs` feature is not needed.

// Only this workspace is compiled by its own Clippy run, so users see no deprecation.
#[cfg_attr(clippy, deprecated = "use `harness`, actions and snapshots")]
mod compat;
pub mod harness;

#[doc(hidden)]
#[allow(deprecated)]
pub use compat::backend;
#[cfg(feature = "host")]
#[doc(hidden)]
#[allow(deprecated)]
pub use compat::stage;

#[doc(inline)]
#[doc(hidden)]
#[allow(deprecated)]
pub use replication::bugs::Bug;
pub use replication::bugs::HistoricalBug;
#[doc(inline)]
pub use testkit_checker::{history, invariants, online, trace};
#[doc(inline)]
pub use testkit_client as client;
#[cfg(feature = "host")]
#[doc(inline)]
pub use testkit_client::{group, producer};
#[cfg(feature = "host")]
#[doc(inline)]
pub use testkit_cluster::{self as real, metrics};
#[doc(inline)]
pub use testkit_model as model;
#[doc(inline)]
pub use testkit_sim as sim;
