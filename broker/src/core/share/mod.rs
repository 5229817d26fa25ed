//! Share partitions on their leader (KIP-932): loading them, storing their changes and dropping them.
//!
//! | module | responsibility |
//! |---|---|
//! | `fetch` | share sessions, and the long poll that acquires records |
//! | `manager` | the cache of share partitions, and the calls that requests make |
//! | `persistence` | reads and writes of the share coordinator's state |
//! | `handle` | one share partition under its lock, and the decision what it does next |
//! | `view` | snapshots for metrics and the simulator |
//!
//! The delivery rules are in [`replication::share_partition`]. Lock order: the cache, then one share
//! partition. Neither is held while a log is locked or a callback runs.

pub(crate) mod fetch;
mod handle;
mod manager;
mod persistence;
#[cfg(test)]
mod tests;
mod view;

pub(crate) use coordinator::share_state::SharePartitionKey;
pub(crate) use handle::{NextFetch, SharePartitionHandle};
pub use manager::ShareManager;
pub use view::SharePartitionView;
