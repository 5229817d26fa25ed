//! The group and transaction coordinators, as state machines rebuilt by replaying a log. The crate
//! does no I/O: it takes requests and the current time, and returns records and responses.
//!
//! A [`Shard`] holds the groups and committed offsets of one `__consumer_offsets` partition on its
//! leader. [`transactions`] does the same for `__transaction_state`, and `share_state` for
//! `__share_group_state`. The dependency on `replication` is only for its time types.
//!
//! # Host contract
//!
//! The host holds one lock per shard and makes these calls under it:
//!
//! 1. **Loading.** Pass every record of the partition to [`Shard::replay`], then call
//!    [`Shard::handle_loaded`] to start the members' session timers.
//! 2. **Inputs.** [`Shard::handle_request`], [`Shard::handle_tick`] and
//!    [`Shard::handle_topics_changed`] return a [`ShardOutput`]. Append each [`Write`] as one
//!    batch, in order, before the next input. Report the result with [`Shard::handle_written`] or
//!    [`Shard::handle_write_failed`]. Both return another [`ShardOutput`], whose writes queue
//!    behind the outstanding ones.
//! 3. **Responses.** Send a response once the high watermark passes [`Response::seen`], or
//!    immediately if that is `None`. Clients therefore never observe an offset commit or a
//!    generation that a failover could roll back.
//! 4. **Timers.** Call [`Shard::handle_tick`] at [`Shard::next_deadline`].
//! 5. **Leadership loss.** [`Shard::handle_unloaded`] fails the requests pending inside the shard.
//!    Use [`fail_response`] to turn responses awaiting the high watermark into `NOT_COORDINATOR`.
//! 6. **Share groups.** Their records are [`ShareRecord`]s: load them with [`Shard::replay_share`],
//!    and append [`Write::share_records`] too. Perform each [`StateOperation`] of an output.
//!
//! Persisted state changes only in `replay` and `handle_written`. Soft state (timers, pending
//! joins, the generation being formed) can change on any input and is lost on failover.
//!
//! # Example
//!
//! An offset commit becomes a record, and its response waits until that record is committed:
//!
//! ```
//! use coordinator::{Caller, Shard, ShardConfig, Token, Topics};
//! use protocol::messages::OffsetCommitRequest;
//! use protocol::messages::offset_commit_request::*;
//! use protocol::{Offset, Uuid};
//! use replication::time::{Instant, Now};
//!
//! /// Metadata with one topic, `orders`, of one partition.
//! struct Orders;
//! # const ID: Uuid = Uuid([1; 16]);
//! # impl Topics for Orders {
//! #     fn topic_id(&self, name: &str) -> Option<Uuid> { (name == "orders").then_some(ID) }
//! #     fn topic_name(&self, id: Uuid) -> Option<String> { (id == ID).then(|| "orders".into()) }
//! #     fn partition_count(&self, name: &str) -> Option<i32> { (name == "orders").then_some(1) }
//! #     fn racks(&self, _: &str, _: i32) -> Vec<String> { Vec::new() }
//! #     fn names(&self) -> Vec<String> { vec!["orders".into()] }
//! #     fn version(&self) -> u64 { 1 }
//! #     fn group_config(&self, _: &str, _: &str) -> Option<String> { None }
//! # }
//!
//! let now = Now { monotonic: Instant(Default::default()), wall_clock_ms: 1_700_000_000_000 };
//! let mut shard = Shard::new(ShardConfig::default(), 1);
//! assert!(shard.handle_loaded(&Orders, now).is_empty());
//!
//! let partitions =
//!     vec![OffsetCommitRequestPartition { committed_offset: 42, ..Default::default() }];
//! let topics =
//!     vec![OffsetCommitRequestTopic { name: "orders".into(), partitions, ..Default::default() }];
//! let request = OffsetCommitRequest { group_id: "billing".into(), topics, ..Default::default() };
//! let caller = Caller { client_id: "example".into(), client_host: "/127.0.0.1".into() };
//! let mut output = shard.handle_request(Token(1), &caller, 8, request.into(), &Orders, now);
//! assert!(output.responses.is_empty());
//!
//! // The host appends the write to `__consumer_offsets`, here at offset 0.
//! let write = output.writes.remove(0);
//! let output = shard.handle_written(write, Offset(0), now.wall_clock_ms, &Orders, now);
//! assert_eq!(shard.committed_offsets("orders", 0), [("billing".to_owned(), 42)]);
//!
//! // It sends the response when the high watermark has passed that offset.
//! assert_eq!(output.responses[0].seen, Some(Offset(0)));
//! ```

mod assignor;
mod classic;
// Only this workspace is compiled by its own Clippy run, so users see no deprecation.
#[cfg_attr(clippy, deprecated = "use the successor that this adapter calls")]
mod compat;
mod consumer;
mod group;
mod offsets;
mod pattern;
mod random;
pub mod record;
mod shard;
mod share;
#[doc(hidden)]
pub mod share_state;
pub mod transactions;

#[doc(hidden)]
#[allow(deprecated)]
pub use compat::root::*;
pub use record::{Record, RecordError};
pub use shard::{
    Caller, GroupView, MemberView, MigrationPolicy, Response, Session, Shard, ShardConfig,
    ShardOutput, Token, Topics, Write, append_error, fail_response, reject_request,
    validate_request,
};
pub use share::{ShareGroupConfig, ShareRecord, StateChange, StateFailures, StateOperation};
