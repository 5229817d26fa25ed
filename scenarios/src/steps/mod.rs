//! The steps that scripts call, as [`crate::Runner`] methods grouped by subject.

mod actions;
mod compaction;
mod controllers;
mod faults;
mod ledger;
mod producers;
mod requests;
mod sessions;
mod state;
mod transactions;

use testkit::backend::{ErrorCode, Node};

/// Kafka's name for an error code. Only a code without a name is shown as a number.
pub(crate) fn error_name(code: i16) -> String {
    let error = ErrorCode::from_code(code);
    if error.code() == code { error.to_string() } else { format!("code {code}") }
}

/// An error code that a failed assertion prints by name.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) struct Code(pub(crate) i16);

impl std::fmt::Debug for Code {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str(&error_name(self.0))
    }
}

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
