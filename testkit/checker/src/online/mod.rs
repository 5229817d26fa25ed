//! Checks a running Highwater or Apache Kafka cluster using only client requests.
//!
//! | id | data compared |
//! |---|---|
//! | INV-I1 | committed batches of all replicas, by base offset, epoch and checksum |
//! | INV-I6 | committed batches, reread after every election |
//! | INV-I8 | latest offsets returned by leaders (KIP-207) |
//! | INV-I10 | the leader of each epoch, as reported by every broker |
//!
//! Each poll reads a bounded chunk of every replica, beginning at the log start offset, so a large
//! log takes many polls to compare. Batches may disappear from compacted topics and from topics
//! that allow unclean elections. A compacted batch must keep its offsets and epoch, and after an
//! unclean election the same offsets and epoch must have the same checksum. The batches of a topic
//! with both settings are not compared.

mod checker;
#[cfg(feature = "host")]
mod watcher;

#[doc(hidden)]
#[allow(deprecated)]
pub use crate::compat::online::*;
pub use checker::{OnlineChecker, SeenBatch, SeenRead, TopicPolicy, WatchedPartition};
#[cfg(feature = "host")]
pub use watcher::{PollReport, Watcher};
