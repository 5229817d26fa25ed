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
//!
//! # Example
//!
//! Broker 2 has five records of epoch 0, but the new leader has only three of them. The first
//! response reports the divergence, so the fetcher truncates and continues from offset 3.
//!
//! ```
//! use std::cell::Cell;
//!
//! use fetcher::*;
//! use protocol::messages::FetchResponse;
//! use protocol::messages::fetch_response::{FetchableTopicResponse, PartitionData};
//! use protocol::{BrokerEpoch, LeaderEpoch, NodeId, Offset, TopicIdPartition, TopicPartition, Uuid};
//! use replication::truncation::{FollowerLog, Truncation, decide_truncation};
//! use replication::{EpochEndOffset, Instant, LeaderEpochCache, trace::Event};
//!
//! type Result<T> = std::result::Result<T, ReplicaError>;
//!
//! /// A replica that keeps only its log end offset.
//! struct Replica(Cell<Offset>);
//!
//! impl ReplicaAccess for Replica {
//!     fn log(&self, _: &TopicIdPartition) -> Result<ReplicaLog> {
//!         Ok(ReplicaLog {
//!             log_start_offset: Offset::ZERO,
//!             log_end_offset: self.0.get(),
//!             high_watermark: Offset::ZERO,
//!             latest_epoch: Some(LeaderEpoch(0)),
//!         })
//!     }
//!
//!     fn decide_truncation(&self, _: &TopicIdPartition, end: EpochEndOffset) -> Result<Truncation> {
//!         let mut epochs = LeaderEpochCache::new();
//!         epochs.assign(LeaderEpoch(0), Offset::ZERO);
//!         let log = FollowerLog { epochs: &epochs, log_end: self.0.get(), high_watermark: Offset::ZERO };
//!         Ok(decide_truncation(end, &log))
//!     }
//!
//!     fn truncate_to(&self, _: &TopicIdPartition, _: LeaderEpoch, offset: Offset) -> Result<()> {
//!         self.0.set(offset);
//!         Ok(())
//!     }
//!
//!     // The other methods are not needed here.
//! #   fn truncate_fully_and_start_at(&self, _: &TopicIdPartition, _: LeaderEpoch, _: Offset) -> Result<()> {
//! #       unreachable!("the fetch offset stays in range")
//! #   }
//! #   fn append_from_leader(&self, _: &TopicIdPartition, _: LeaderData) -> Result<ReplicaLog> {
//! #       unreachable!("the leader sends no records")
//! #   }
//! #   fn trace(&self, _: Event) {}
//! #   fn on_partition_failed(&self, _: &TopicIdPartition, _: &PartitionFailure) {}
//! }
//!
//! let (replica, now, topic_id) = (Replica(Cell::new(Offset(5))), Instant::ZERO, Uuid([7; 16]));
//! let partition = TopicIdPartition { topic_id, topic_partition: TopicPartition::new("orders", 0) };
//! let mut core = FetcherCore::new(NodeId(1), 0, FetcherConfig::new(NodeId(2)));
//! core.add_partitions(&replica, [FollowAssignment { partition, leader_epoch: LeaderEpoch(1) }], now);
//!
//! let next_fetch_offset = |core: &mut FetcherCore| match core.poll(&replica, BrokerEpoch(1), now) {
//!     Some(FetcherRequest::Fetch(request)) => Some(request.topics[0].partitions[0].fetch_offset),
//!     _ => None,
//! };
//! assert_eq!(next_fetch_offset(&mut core), Some(5));
//! assert_eq!(next_fetch_offset(&mut core), None, "one request at a time");
//!
//! // On the leader, epoch 0 ends at offset 3.
//! let mut data = PartitionData::default();
//! (data.diverging_epoch.epoch, data.diverging_epoch.end_offset) = (0, 3);
//! let topic = FetchableTopicResponse { topic_id, partitions: vec![data], ..Default::default() };
//! let response = FetchResponse { responses: vec![topic], ..Default::default() };
//! core.on_response(&replica, FetcherResponse::Fetch(response), now);
//!
//! assert_eq!(replica.0.get(), Offset(3));
//! assert_eq!(next_fetch_offset(&mut core), Some(3));
//! ```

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
