//! The steps that scripts call, as [`crate::Runner`] methods grouped by subject.

mod actions;
mod controllers;
mod fetch;
mod ledger;

use testkit::harness::ErrorCode;
use testkit::model::NodeId;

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

pub(crate) fn success_or_error(code: i16) -> String {
    if code == 0 { "success".into() } else { format!("error {}", error_name(code)) }
}

/// Formats the current leader that accompanies a leadership error (KIP-951).
pub(crate) fn leader_hint(leader: Option<(NodeId, i32)>) -> String {
    leader.map_or(String::new(), |(node, epoch)| format!(", current leader b{node} e{epoch}"))
}
