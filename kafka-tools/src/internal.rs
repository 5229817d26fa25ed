//! Plumbing between Highwater's own crates, with no compatibility promise.

pub use crate::shape::{shape_of_cluster, shape_of_description};

/// On the ZooKeeper stand-in's client port, precedes one ACL request in the Kafka protocol.
pub const ACL_PREFACE: [u8; 4] = *b"ACLS";

/// The section of `--help` that shows `highwater COMMAND` with each of these argument lists.
pub fn help_examples(command: &str, [first, second]: [&str; 2]) -> String {
    format!("Examples:\n  highwater {command} {first}\n  highwater {command} {second}")
}
