//! Plumbing between Highwater's own crates, with no compatibility promise.

#[cfg(feature = "host")]
pub use crate::file::data::{Data, prepare_search};
pub use crate::file::source::decode_text;
pub use crate::output::baseline::derive_like;
pub use crate::output::observation::suggest_output_topics;
