//! The steps that scripts call, as [`crate::Runner`] methods grouped by subject.

mod controllers;
mod faults;
mod producers;
mod requests;
mod sessions;
mod state;
mod transactions;

use testkit::backend::Node;
use testkit::client::error_name;

fn success_or_error(code: i16) -> String {
    if code == 0 { "success".into() } else { format!("error {}", error_name(code)) }
}

fn produce_outcome(code: i16, base_offset: i64) -> String {
    if code == 0 {
        format!("acknowledged at offset {base_offset}")
    } else {
        format!("error {}", error_name(code))
    }
}

/// Formats the current leader that accompanies a leadership error (KIP-951).
fn leader_hint(leader: Option<(Node, i32)>) -> String {
    leader.map_or(String::new(), |(node, epoch)| format!(", current leader b{node} e{epoch}"))
}
