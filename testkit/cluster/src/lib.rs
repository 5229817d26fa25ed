//! Real Highwater clusters, with sockets, files and fault injection.
//!
//! Tests start with [`Cluster::builder`], and continue with [`Cluster::perform`] and
//! [`Cluster::wait`]. The parts underneath are shared with `highwater up`:
//!
//! - [`ClusterSpec`] describes a cluster and resolves to one [`NodeLaunch`] per node.
//! - [`Supervisor`] runs the nodes, in child processes, in this one or on other hosts, and injects
//!   node and disk faults.
//! - [`Proxy`] sits between the nodes and injects network faults. [`Mesh`] routes them through it.
//! - [`Cluster::snapshot`] and [`metrics`] observe a cluster.
//! - [`foreground`] runs a cluster until it is stopped, optionally with the HTTP API in [`control`].
//! - [`remote`] connects nodes on other hosts to their supervisor.
//!
//! [`KafkaCluster`] runs Apache Kafka for comparison. [`ClusterDriver`] and [`KafkaDriver`] provide
//! the primitives with which the engine performs actions on each.

mod addresses;
mod agent;
mod builder;
mod client_faults;
mod cluster;
// Only this workspace is compiled by its own Clippy run, so users see no deprecation.
#[cfg_attr(clippy, deprecated = "use actions and snapshots")]
mod compat;
pub mod control;
mod disk_faults;
mod driver;
mod encryption;
#[doc(hidden)]
pub mod exchange;
mod exit_guard;
mod external;
#[doc(hidden)]
pub mod follow;
pub mod foreground;
mod generated_file;
mod http;
mod kafka;
mod mesh;
pub mod metrics;
mod namespaces;
mod observe;
mod plan;
mod ports;
mod process;
mod proxy;
mod recorded;
pub mod remote;
mod replica_files;
mod running_time;
mod runtime;
mod sessions;
mod spec;
mod stored_min_isr;
mod stored_topology;
mod supervisor;
mod supervisor_listener;
mod task;
mod temporary_dir;
mod thread;
mod waits;

pub use builder::ClusterBuilder;
pub use cluster::{Cluster, NodeId};
#[doc(hidden)]
#[allow(deprecated)]
pub use compat::root::*;
pub use driver::ClusterDriver;
pub use encryption::Encryption;
pub use kafka::{KafkaCluster, KafkaDriver};
pub use mesh::Mesh;
pub use namespaces::NetworkNamespaces;
pub use ports::{free_port_range, free_ports};
pub use process::{NodeProcess, find_binary};
pub use proxy::{ActiveLinkFault, FaultId, Faults, LinkFilter, LinkTls, MAX_LATENCY, Proxy};
pub use recorded::RecordedClient;
pub use replica_files::EpochStart;
pub use sessions::{FetchSessions, FollowerSession};
pub use spec::{ClusterSpec, Quorum, RunMode};
pub use supervisor::{Hosting, NodeLaunch, NodeState, Supervisor};
pub use testkit_model::action::Plane;
pub use thread::NodeThread;

// Shared with other crates of this workspace; not part of the API.
#[doc(hidden)]
pub use {exit_guard::ExitGuard, observe::partitions_of, task::error_chain};

/// Plumbing for Highwater's own crates, with no compatibility promise.
#[doc(hidden)]
pub mod internal {
    pub use crate::kafka::{INTERRUPTED, Installation, Launcher, Layout, start_kafka};
    pub use crate::runtime::{runtime_builder, shut_down_runtime};
}
