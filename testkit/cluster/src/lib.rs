//! Real Highwater clusters, with sockets, files and fault injection.
//!
//! Tests start with [`Cluster::builder`]. The parts underneath are shared with `highwater up`:
//!
//! - [`ClusterSpec`] describes a cluster and resolves to one [`NodeSpec`] per node.
//! - [`Supervisor`] runs the nodes, in child processes or in this one, and injects node and disk
//!   faults.
//! - [`Proxy`] sits between the nodes and injects network faults. [`Mesh`] routes them through it.
//! - [`Cluster::snapshot`] and [`metrics`] observe a cluster.
//! - [`foreground`] runs a cluster until it is stopped, optionally with the HTTP API in [`control`].
//! - [`remote`] supervises nodes that run on other hosts.
//!
//! [`KafkaCluster`] runs Apache Kafka for comparison. Both clusters implement [`RealCluster`].

mod agent;
mod builder;
mod client_faults;
mod cluster;
mod compat;
pub mod control;
mod disk_faults;
mod driver;
mod encryption;
mod exit_guard;
mod external;
#[doc(hidden)]
pub mod follow;
pub mod foreground;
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
mod real_cluster;
mod recorded;
pub mod remote;
mod sessions;
mod spec;
mod stored_topology;
mod supervisor;
mod task;
mod thread;
mod topics;
mod view;
mod waits;

pub use builder::ClusterBuilder;
pub use cluster::{Cluster, NodeId};
#[doc(hidden)]
pub use compat::root::*;
pub use encryption::Encryption;
pub use kafka::KafkaCluster;
pub use mesh::Mesh;
pub use namespaces::NetworkNamespaces;
pub use ports::{free_port_range, free_ports};
pub use process::{NodeProcess, find_binary};
pub use proxy::{
    Fault, FaultId, FaultKind, Faults, LinkFilter, LinkTls, MAX_LATENCY, Message, Plane, Proxy,
};
pub use real_cluster::RealCluster;
pub use recorded::RecordedClient;
pub use sessions::{FetchSessions, FollowerSession};
pub use spec::{ClusterSpec, Quorum, RunMode};
pub use supervisor::{Hosting, NodeSpec, NodeState, Supervisor};
pub use thread::NodeThread;
pub use view::{ClusterView, EpochStart, PartitionView, ReplicaView, snapshot};

// Shared with other crates of this workspace; not part of the API.
#[doc(hidden)]
pub use {exit_guard::ExitGuard, task::error_chain, topics::partitions_of};
