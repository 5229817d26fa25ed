//! The group and transaction coordinators, as state machines rebuilt by replaying a log. The crate
//! does no I/O: it takes requests and the current time, and returns records and responses.
//!
//! A [`Shard`] holds the groups and committed offsets of one `__consumer_offsets` partition on its
//! leader. [`transactions`] does the same for `__transaction_state`. The dependency on
//! `replication` is only for its time types.
//!
//! # Host contract
//!
//! The host holds one lock per shard and makes these calls under it:
//!
//! 1. **Loading.** Pass every record of the partition to [`Shard::replay`], then call
//!    [`Shard::on_loaded`] to start the members' session timers.
//! 2. **Inputs.** [`Shard::on_request`], [`Shard::on_tick`] and [`Shard::on_topics_changed`] return
//!    an [`Output`]. Append each [`Write`] as one batch, in order, before the next input. Report
//!    the result with [`Shard::on_written`] or [`Shard::on_write_failed`]. Both return another
//!    [`Output`], whose writes queue behind the outstanding ones.
//! 3. **Responses.** Send a response once the high watermark passes [`Response::seen`], or
//!    immediately if that is `None`. Clients therefore never observe an offset commit or a
//!    generation that a failover could roll back.
//! 4. **Timers.** Call [`Shard::on_tick`] at [`Shard::next_deadline`].
//! 5. **Leadership loss.** [`Shard::on_unloaded`] fails the requests pending inside the shard. Use
//!    [`fail_response`] to turn responses awaiting the high watermark into `NOT_COORDINATOR`.
//!
//! Persisted state changes only in `replay` and `on_written`. Soft state (timers, pending joins,
//! the generation being formed) can change on any input and is lost on failover.

mod assignor;
mod classic;
mod compat;
mod consumer;
mod group;
mod offsets;
mod pattern;
mod random;
pub mod record;
mod shard;
pub mod transactions;

#[doc(hidden)]
pub use compat::root::*;
pub use record::{Record, RecordError};
pub use shard::{
    Caller, MigrationPolicy, Output, Response, Shard, ShardConfig, Token, Topics, Write,
    append_error, fail_response, reject_request, validate_request,
};
