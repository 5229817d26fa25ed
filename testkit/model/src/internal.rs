//! Plumbing between Highwater's own crates, with no compatibility promise.

use crate::ClientFaultTable;
use crate::journal::Sender;
pub use crate::journal::history::*;
pub use crate::journal::senders::{
    MAIN_SERVICE, add_change, identify_senders, open_connections, sender,
};

/// Counts one match of a client fault, unless the fault spares the request's sender.
pub fn decide(
    table: &ClientFaultTable,
    id: u64,
    sender: &Sender,
) -> broker::core::client_faults::Verdict {
    table.decide_for(id, sender)
}
