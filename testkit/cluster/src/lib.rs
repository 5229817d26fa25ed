//! Real clusters: nodes with real sockets, files and signals, as child processes or in this one, and a
//! proxy between them that makes faults. Beside them Apache Kafka's, to compare with.

mod builder;
mod cluster;
mod crew;
mod encryption;
mod kafka;
mod links;
mod mesh;
pub mod metrics;
mod on_sockets;
mod process;
mod proxy;
mod recorded;
mod sessions;
mod thread;
mod view;
mod waits;

pub use builder::ClusterBuilder;
#[doc(hidden)]
pub use cluster::partitions_of;
pub use cluster::{Cluster, NodeId};
pub use crew::{Crew, Hosting, NodeSpec, NodeState};
pub use encryption::Encryption;
pub use kafka::KafkaCluster;
pub use links::Links;
pub use mesh::Mesh;
pub use on_sockets::OnSockets;
pub use process::{NodeProcess, find_binary, free_ports, free_row};
pub use proxy::{
    Fault, FaultId, Faults, Harm, LONGEST_LATENCY, LinkTls, Message, Plane, Proxy, Way,
};
pub use recorded::RecordedClient;
pub use sessions::{FetchSessions, FollowerSession};
pub use thread::NodeThread;
pub use view::{ClusterView, EpochStart, PartitionView, ReplicaView, look};
