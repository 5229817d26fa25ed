//! The follower side of replication: one fetch loop per leader and fetcher id.
//!
//! | module | responsibility |
//! |---|---|
//! | [`core`] | [`FetcherCore`], the state machine that builds requests and applies responses |
//! | [`access`] | [`ReplicaAccess`], through which it reads and writes local replicas |
//! | [`manager`] | assignment of partitions to fetchers |
//! | [`partition`], [`request`] | per-partition state and request construction |
//! | `host` | the tokio loop that runs a core over TCP (default feature `host`) |
//!
//! # Contract with the host
//!
//! The core is synchronous and has no sockets or clocks, so the simulator runs it unchanged. A
//! host:
//!
//! 1. applies each [`Plan`] from the [`FetcherManager`], removals first, so that a partition never
//!    has two fetchers (INV-I12);
//! 2. calls [`FetcherCore::poll`] and sends the request it returns;
//! 3. reports exactly one result per request, to [`FetcherCore::on_response`] or
//!    [`FetcherCore::on_request_failed`];
//! 4. polls again after each result or new assignment, and at [`FetcherCore::next_wakeup`].
//!
//! Partitions may be added or removed while a request is in flight; the core discards stale results
//! (T10). The decision rules are in [`replication::truncation`], and rule ids are defined in
//! `docs/reference/replication-rules.md`.

pub mod access;
#[cfg(feature = "host")]
mod compat;
pub mod core;
mod flushing;
#[cfg(feature = "host")]
pub mod host;
mod log_starts;
pub mod manager;
mod offsets;
#[cfg(feature = "host")]
mod outage_log;
pub mod partition;
pub mod request;
mod response;
#[cfg(feature = "host")]
mod wire;

pub use access::{LeaderData, PartitionFailure, ReplicaAccess, ReplicaError, ReplicaLog};
pub use core::{FetcherConfig, FetcherCore, FetcherRequest, FetcherResponse};
pub use manager::{FetcherKey, FetcherManager, Follow, Plan};
pub use partition::{FetchState, FollowAssignment, Phase};
#[cfg(feature = "host")]
pub use wire::{
    Caller, Dial, Dialing, Opening, RoundTripError, Session, Wire, connect, send_request,
};

#[cfg(feature = "host")]
#[doc(hidden)]
pub use crate::compat::*;
