//! Plumbing between Highwater's own crates, with no compatibility promise.

#[cfg(feature = "host")]
pub use crate::file::command::user_command;
#[cfg(feature = "host")]
pub use crate::file::data::{Data, prepare_search};
pub use crate::file::source::decode_text;
pub use crate::output::baseline::derive_like;

/// The name of the step that produces an entry of the data file's input.
pub const STORED_INPUT: &str = "stored-input";
