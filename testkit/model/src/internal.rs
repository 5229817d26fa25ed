//! Plumbing between Highwater's own crates, with no compatibility promise.

pub use crate::journal::history::*;
