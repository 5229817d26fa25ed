//! Plumbing between Highwater's own crates, with no compatibility promise.

use crate::journal::Sender;
pub use crate::journal::history::*;
pub use crate::journal::senders::{
    MAIN_SERVICE, add_change, identify_senders, open_connections, sender,
};
use crate::journal::timeline::Timelines;
pub use crate::snapshot::assemble::{assemble_reports, describe_tier_fault};
use crate::{ClientFaultTable, CommittedRead, Driver, Engine, Error, NodeId};
use broker::core::client_faults::Verdict;
pub use controller::config::is_sensitive;

/// Counts one match of a client fault, unless the fault spares the request's sender.
pub fn decide(table: &ClientFaultTable, id: u64, sender: &Sender) -> Verdict {
    table.decide_for(id, sender)
}

/// Follows [`Timelines::add_outage`] with the partitions of which `node` is an in-sync follower.
pub fn add_follower_outage(timelines: &mut Timelines, node: NodeId, followed: &[PartitionId]) {
    timelines.add_follower_outage(node, followed);
}

/// Like [`Engine::read_committed`], but reads only what one Fetch returns: a few megabytes.
///
/// # Errors
/// The same.
pub fn read_page(
    engine: &Engine,
    driver: &mut dyn Driver,
    (topic, partition): &PartitionId,
    from: i64,
) -> Result<CommittedRead, Error> {
    engine.read_committed_up_to(driver, (topic, *partition), from, None)
}
