//! The real host of a node: tokio, TCP, files and gRPC. It performs I/O and waits; all decisions
//! are made by the core. Start with [`Node`].
//!
//! | file | responsibility |
//! |---|---|
//! | `node.rs`, `options.rs`, `errors.rs` | the public API; startup and shutdown order |
//! | `broker.rs`, `quorum.rs` | the broker role and the controller role |
//! | `log_dirs.rs`, `kafka_data.rs` | directory locking and formatting; rejecting Kafka's directories |
//! | `initial_voters.rs` | the initial voters of a controller that lists none |
//! | `readiness.rs` | when a node serves clients |
//! | `cluster_id.rs` | the stored, discovered or derived cluster ID |
//! | `health.rs` | what the node is waiting for, for its log and health checks |
//! | `service.rs`, `drive.rs` | inputs to the core: requests, timers, metadata |
//! | `batching.rs` | when a follower's satisfied fetch reads its records |
//! | `disk.rs` | flushes, log maintenance and compaction, on blocking threads |
//! | `disk_faults.rs` | the choice of the disk: durable or temporary, with or without injected faults |
//! | `links.rs`, `peers.rs`, `fetchers.rs` | outputs: controller and broker calls, fetchers |
//! | `connection_limits.rs` | applies dynamic connection limits |
//! | `security.rs`, `users.rs` | TLS, SASL and certificate reloading; the first SCRAM users |
//! | `observability.rs` | metrics, the request log and the trace file |
//! | `agent/`, `client_faults.rs` | the link to the supervisor of a test cluster; faults sent over it |
//! | `kafka_proxy/` | client faults and the journal before an Apache Kafka broker |

#[doc(hidden)]
pub mod agent;
mod batching;
mod broker;
mod client_faults;
mod cluster_id;
mod connection_limits;
mod disk;
mod disk_faults;
mod drive;
mod errors;
mod fetchers;
mod gated_disk;
mod health;
mod initial_voters;
mod kafka_data;
pub(crate) mod kafka_proxy;
mod links;
mod log_dirs;
mod node;
mod observability;
mod options;
mod peers;
mod quorum;
mod readiness;
mod security;
mod service;
mod users;

pub use cluster_id::{cluster_id_of, derive_cluster_id, find_cluster_id, stored_cluster_id};
#[doc(hidden)]
pub use disk_faults::{DISCARD_MARKER, FAULT_DIR_KEY, TEMPORARY_DIR_KEY};
pub use errors::{DirsFailure, FatalError, StartError};
pub use health::HEALTH_TAG;
pub use initial_voters::INITIAL_VOTERS_FILE;
pub use kafka_data::reject_kafka_data;
pub use node::Node;
pub use options::NodeOptions;
pub use users::write_bootstrap_credentials;

#[doc(hidden)]
#[allow(deprecated)]
pub use crate::compat::host::NodeFailure;
