//! The roles of a node.

use super::reader::Reader;

/// `process.roles`.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Roles {
    /// The node stores partitions and serves clients.
    pub broker: bool,
    /// The node takes part in the metadata quorum.
    pub controller: bool,
}

pub(super) fn read(reader: &mut Reader<'_>) -> Roles {
    let names = reader.list("process.roles");
    let has = |role: &str| names.iter().any(|name| name == role);
    let roles = Roles { broker: has("broker"), controller: has("controller") };
    if !roles.broker && !roles.controller {
        reader.reject("process.roles", names.join(","), "it must be broker, controller or both");
    }
    roles
}
