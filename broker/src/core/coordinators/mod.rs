//! The group, transaction and share coordinators, and the runtime they share.
//!
//! The `coordinator` crate holds the state machines. This layer connects them to the partitions of
//! the internal topics, through the replica manager.

#[doc(hidden)]
pub mod expiry;
pub mod groups;
mod runtime;
pub(crate) mod share_state;
pub mod transactions;
