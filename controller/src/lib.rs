//! The cluster's control plane: a Raft-replicated metadata log and the controller that writes
//! broker registrations, topics, partition leadership and configs to it.
//!
//! | module | responsibility |
//! |---|---|
//! | [`records`] | the metadata records |
//! | [`image`] | cluster state built from the records, on brokers and controllers |
//! | [`state`] | the active controller: requests and time in, records and responses out |
//! | [`log_reports`] | what brokers report about the logs of leaderless partitions |
//! | `stand_in` | how a broker that is configured for ZooKeeper joins |
//! | [`config`], [`placement`] | config definitions and validation; replica placement |
//! | [`quorum`], [`voters`] | Raft, its storage and its membership |
//! | [`node`] | one controller: the quorum member plus the active state |
//! | [`events`] | trace events derived from committed records |
//! | `rpc`, `client`, `handshake`, `tasks`, `gate` | gRPC server, the brokers' client, TLS, task supervision, in-process faults |
//!
//! The last row and the file-backed quorum storage need the default `host` feature. Everything else
//! is synchronous and deterministic, and also runs in the simulator.
//!
//! A request updates the working image immediately, its records are proposed as one batch, and its
//! response is sent only after that batch commits. A controller that loses leadership discards the
//! working image; the next leader starts from the committed one.

#[cfg(feature = "host")]
pub mod client;
mod collections;
// Only this workspace is compiled by its own Clippy run, so users see no deprecation.
#[cfg_attr(clippy, deprecated = "use the successor that this adapter calls")]
mod compat;
pub mod config;
mod control_proto;
#[doc(hidden)]
pub mod error_responses;
pub mod events;
#[cfg(feature = "host")]
#[doc(hidden)]
pub mod gate;
#[cfg(feature = "host")]
pub mod handshake;
pub mod image;
#[doc(hidden)]
pub mod internal;
pub mod log_reports;
pub mod node;
pub mod placement;
pub mod quorum;
pub mod records;
mod remote_writers;
#[cfg(feature = "host")]
pub mod rpc;
mod rules;
mod stalls;
#[doc(hidden)]
pub mod stand_in;
pub mod state;
#[cfg(feature = "host")]
pub mod tasks;
pub mod voters;

pub use config::{ConfigCatalogue, ConfigResource, ConfigResourceType, ConfigSource};
pub use image::{
    ApplyError, BrokerImage, BrokerListener, ClusterImage, ImageDelta, LeaderRecoveryState,
    PartitionImage, TopicImage,
};
pub use records::MetadataRecord;
pub use voters::VoterSet;
