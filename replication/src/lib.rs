//! Kafka's replication rules as synchronous state machines, with no clocks, files or sockets.
//!
//! The real broker and the simulator run these same types. Rule ids such as H03 and invariant ids
//! such as INV-I9 are defined in `docs/reference/replication-rules.md`.
//!
//! # Example
//!
//! Broker 1 leads a partition that broker 2 follows. An acks=all write is acknowledged when the
//! follower's *next* fetch shows that it has the record.
//!
//! ```
//! use protocol::{BrokerEpoch, LeaderEpoch, NodeId, Offset, PartitionEpoch, TopicPartition};
//! use replication::{
//!     AckStatus, BrokerMetadata, BrokerStatus, FollowerFetch, Instant, LeaderRecoveryState,
//!     LogFacts, LogOffsetMetadata, PartitionRegistration, PartitionSettings, PartitionState,
//! };
//!
//! struct AllAlive;
//!
//! impl BrokerMetadata for AllAlive {
//!     fn broker(&self, _id: NodeId) -> Option<BrokerStatus> {
//!         Some(BrokerStatus { epoch: BrokerEpoch(1), fenced: false, in_controlled_shutdown: false })
//!     }
//!
//!     fn local_epoch(&self) -> BrokerEpoch {
//!         BrokerEpoch(1)
//!     }
//! }
//!
//! // The host owns the log. This one has a single segment of 100-byte batches.
//! let at = |offset: u32| LogOffsetMetadata::new(Offset(offset.into()), Offset::ZERO, offset * 100);
//! let log = |end| LogFacts { log_start: Offset::ZERO, log_end: at(end), first_unstable: None };
//! let (leader, follower, epoch, now) = (NodeId(1), NodeId(2), LeaderEpoch(0), Instant::ZERO);
//!
//! let name = TopicPartition::new("orders", 0);
//! let mut state = PartitionState::new(leader, name, PartitionSettings::default(), &log(0), None);
//! let registration = PartitionRegistration {
//!     leader,
//!     leader_epoch: epoch,
//!     partition_epoch: PartitionEpoch(0),
//!     replicas: vec![leader, follower],
//!     adding_replicas: Vec::new(),
//!     isr: vec![leader, follower],
//!     leader_recovery_state: LeaderRecoveryState::Recovered,
//!     deletions: None,
//! };
//! let (_role, effects) = state.become_leader(&registration, &log(0), &AllAlive, now);
//! assert!(effects.assign_epoch.is_some());
//!
//! // The host appends offset 0. That wakes the follower's fetch, and the producer waits.
//! state.check_produce(-1)?;
//! assert!(state.on_leader_append(&log(1), &AllAlive, now).wake.fetch);
//! assert_eq!(state.check_enough_replicas(epoch, Offset(1)), AckStatus::Waiting);
//!
//! // The follower has copied the record, and fetches from offset 1.
//! let fetch = FollowerFetch {
//!     fetch_offset: at(1),
//!     log_start_offset: Offset::ZERO,
//!     leader_log_end: Offset(1),
//!     broker_epoch: BrokerEpoch(1),
//!     at: now,
//! };
//! assert!(state.on_follower_fetch(follower, &fetch, &log(1), &AllAlive)?.wake.produce);
//! assert_eq!(state.high_watermark().offset, Offset(1));
//! assert_eq!(state.check_enough_replicas(epoch, Offset(1)), AckStatus::Acknowledged);
//! # Ok::<(), replication::PartitionError>(())
//! ```
//!
//! # Layout
//!
//! | modules | responsibility |
//! |---|---|
//! | [`partition`] | [`PartitionState`], the entry point: roles, validation and effects |
//! | [`isr`], [`replica_state`], [`high_watermark`] | ISR membership, follower progress, commit point |
//! | [`epoch_cache`], [`truncation`] | divergence detection and repair |
//! | [`fetch_session`], [`preferred_replica`] | incremental fetch, fetch from follower |
//! | [`purgatory`], [`timer`], [`delayed_fetch`], [`delayed_produce`] | delayed requests |
//! | [`producer_state`] | idempotence and transactions |
//! | [`share_partition`] | delivery state of share groups |
//! | [`quota`] | rate measurement and throttling |
//! | [`removal`] | replication after compaction has removed tombstones and markers |
//! | [`trace`], [`bugs`] | trace events, switchable historical bugs |
//!
//! # Contract with the host
//!
//! A call takes its inputs and the current time as arguments, updates the state and returns
//! [`Effects`], which the host must apply in field order. The host keeps **one lock per partition**
//! around the log and its [`PartitionState`]. It reads [`LogFacts`] and calls the rules under that
//! lock, so no decision uses stale log state.
//!
//! ## Becoming leader
//!
//! On [`RoleChange::Leader`], persist `assign_epoch` in the epoch cache before appending or serving
//! any request in that epoch (INV-I9).
//!
//! ## Produce
//!
//! 1. Validate the request with `check_produce`.
//! 2. Append the batch, assigning its offsets and leader epoch.
//! 3. Call `on_leader_append` with the log state *after* the append.
//! 4. Release the lock, then check the delayed operations listed in `wake`.
//! 5. Respond to acks=all only when `check_enough_replicas` returns a final status or the request
//!    times out.
//!
//! ## Serving a follower's fetch
//!
//! 1. Validate the epoch, role and replica with `check_fetch`.
//! 2. Record the log end offset.
//! 3. Call `check_fetch_offset`. A diverging fetch ends here and is not progress (T08).
//! 4. Read up to `last_fetchable_offset`.
//! 5. Call `on_follower_fetch` with the offset from step 2. It updates the follower's state, may
//!    propose an ISR expansion and may advance the high watermark. Skip this step when re-reading a
//!    delayed fetch (F02).
//! 6. Respond with the high watermark from before step 5; followers learn it one round trip later
//!    (H01).
//!
//! ## Handling a fetch response
//!
//! [`truncation::on_fetch_response`] chooses the step and discards stale responses (T10).
//!
//! - To truncate, truncate the log and the epoch cache, then call `on_truncated`. Ignore the
//!   response's watermarks (T08).
//! - To append, write the records, then call [`PartitionState::on_fetch_response`] with the log
//!   state after the append, which caps the high watermark.
//!
//! ## Changing the ISR
//!
//! A proposal is part of the state as soon as it is returned, so the high watermark already waits
//! for the maximal ISR (H03). Send it to the controller, and pass both the proposal and the
//! response to `on_alter_partition_response`. Report a lost response as `REQUEST_TIMED_OUT`.
//!
//! ## Deleting records
//!
//! `delete_records` returns such a proposal too, and the leader's log start offset moves when the
//! metadata has it. Call `prepare_log_restart` before each metadata update (I02).
//!
//! # Panics
//!
//! Safety invariants are asserted in release builds too, so a node stops rather than acknowledge
//! data it could lose. Invalid input from a peer never panics; it returns a [`PartitionError`].

mod alter_partition;
pub mod bugs;
// Only this workspace is compiled by its own Clippy run, so users see no deprecation.
#[cfg_attr(clippy, deprecated = "use the successor that this adapter calls")]
mod compat;
pub mod delayed_fetch;
pub mod delayed_produce;
pub mod epoch_cache;
pub mod error;
pub mod fetch_session;
mod follower_report;
pub mod high_watermark;
#[doc(hidden)]
pub mod internal;
pub mod isr;
mod log_copy;
pub mod log_offset;
pub mod partition;
pub mod preferred_replica;
pub mod producer_state;
pub mod purgatory;
pub mod quota;
pub mod removal;
pub mod replica_state;
mod rules;
pub mod share_partition;
pub mod time;
pub mod timer;
pub mod trace;
pub mod truncation;

pub use epoch_cache::{
    EpochEndOffset, EpochEntry, FetchPosition, LeaderEpochCache, validate_fetch_position,
};
pub use error::PartitionError;
pub use isr::{
    AlterPartitionResponse, ConfirmedPartition, IsrProposal, IsrState, LeaderRecoveryState,
    ProposedMember,
};
pub use log_offset::LogOffsetMetadata;
pub use partition::{
    AckStatus, BrokerMetadata, BrokerStatus, Deletions, Effects, FetchIsolation, FetchReader,
    LogFacts, PartitionRegistration, PartitionSettings, PartitionState, RoleChange, Wake,
};
pub use replica_state::{FollowerFetch, ReplicaState};
pub use rules::Rules;
pub use time::{Instant, Now};

#[doc(hidden)]
#[allow(deprecated)]
pub use crate::compat::partition::*;
