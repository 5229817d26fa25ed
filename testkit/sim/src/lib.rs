//! A deterministic simulator for Highwater clusters.
//!
//! The production broker, controller and fetchers run on one thread, with virtual time, in-memory
//! disks and a simulated network. Invariants are checked after every step, and the same seed
//! reproduces the same run.
//!
//! Drive a [`Simulation`] directly, or generate random faults from a [`SimPlan`]:
//!
//! ```
//! use testkit_sim::disk::CrashKind;
//! use testkit_sim::SimSetup;
//!
//! let mut cluster = SimSetup::new(7).start()?;
//! cluster.wait_until_all_live()?;
//! cluster.create_topic("orders", &[&[1, 2, 3]], &[])?;
//! let leader = cluster.wait_for_leader("orders", 0, None)?;
//! cluster.crash(leader, CrashKind::KeepPageCache)?;
//! cluster.wait_for_isr("orders", 0, &[2, 3])?;
//! # anyhow::Ok(())
//! ```
//!
//! | module | responsibility |
//! |---|---|
//! | `world`, `event_queue` | stepping, RPC tracking and the pending events |
//! | `deliver`, `settle`, `timer` | deliver an event to a node and run the resulting work |
//! | `setup` | the description of a simulation, and each node's configuration |
//! | `node`, `links` | one node, and the host traits its broker uses |
//! | `control`, `query`, `snapshot` | actions on a cluster; queries and waits |
//! | `disk_actions`, `volumes`, `disk_jobs` | power loss; full, wiped, restored and stalled disks |
//! | `tier` | the remote tier that the nodes share |
//! | `driver` | the primitives behind [`Simulation::perform`] |
//! | `stepping` | one held message at a time, and timers on demand |
//! | `network`, `disk`, `quorum_storage`, `clock`, `random` | the simulated environment |
//! | `clients` | producers, consumers and group members |
//! | `client_faults`, `journal` | faults in the requests of those clients; the client journal |
//! | `observe`, `acknowledgements`, `violations` | feed node state and writes to the invariant checker; list its findings |
//! | `share_groups`, `share_connections` | feed it share groups; the connections of share sessions |
//! | `run` | generates, executes and shrinks random runs |
//! | `trace_lines` | writes the trace as JSON Lines |
//! | `probe` | lets a recorder watch every message and step |

mod acknowledgements;
pub mod bugs;
mod client_faults;
mod clients;
mod clock;
// Only this workspace is compiled by its own Clippy run, so users see no deprecation.
#[cfg_attr(all(clippy, not(test)), deprecated = "kept for released callers")]
mod compat;
mod control;
mod deliver;
pub mod disk;
mod disk_actions;
mod disk_jobs;
mod driver;
mod event_queue;
mod file_damage;
mod file_loss;
#[doc(hidden)]
pub mod internal;
mod journal;
mod links;
mod network;
mod node;
mod observe;
mod probe;
mod query;
mod quorum_storage;
pub mod random;
mod run;
mod sending;
mod settle;
mod setup;
mod share_connections;
mod share_groups;
mod snapshot;
mod stepping;
mod tier;
mod timer;
mod trace_lines;
mod violations;
mod volumes;
mod world;

pub use clients::{
    ConsumerSettings, EmbeddedProtocol, Kip848MemberSettings, MemberSettings, ProducerConfig,
    ShareConsumerConfig, SimConsumer, SimKip848Member, SimMember, SimProducer,
    SimTransactionalProducer, TransactionalProducerSettings,
};
pub use clock::{SimClock, VirtualTime};
#[doc(hidden)]
#[allow(deprecated)]
pub use compat::root::*;
pub use links::{SimTrace, TraceEntry};
pub use network::{
    Address, HoldId, MessageBody, MessageKind, NetworkConfig, RpcOutcome, RpcRequest, SimMessage,
};
pub use node::{CLUSTER_ID, LISTENER, RunningNode, SimNode, log_dir};
pub use probe::SimProbe;
pub use quorum_storage::SimQuorumStorage;
pub use run::{
    Event, FaultPattern, Faults, NAME_ALIASES, RandomRun, Recording, RunFailure, RunReport, Script,
    ShareGroups, Shrunk, SimPlan,
};
pub use setup::SimSetup;
pub use trace_lines::write_trace_lines;
pub use violations::Coverage;
pub use volumes::Backup;
pub use world::Simulation;
