//! Authorized operation bit sets (KIP-430). Without an authorizer, every operation of a resource
//! type is allowed.
//!
//! Bit positions are Kafka's operation codes: 3 read, 4 write, 5 create, 6 delete, 7 alter, 8
//! describe, 9 cluster action, 10 describe configs, 11 alter configs, 12 idempotent write.

use security::acl::{Access, CLUSTER_NAME, Operation, ResourceType};

/// The client did not request authorized operations.
pub(super) const NOT_REQUESTED: i32 = i32::MIN;
/// All operations on a cluster.
pub(super) const CLUSTER: i32 = 1 << 5 | 1 << 7 | 1 << 8 | 1 << 9 | 1 << 10 | 1 << 11 | 1 << 12;
/// All operations on a group.
pub(super) const GROUP: i32 = 1 << 3 | 1 << 6 | 1 << 8 | 1 << 10 | 1 << 11;
/// All operations on a topic.
pub(super) const TOPIC: i32 =
    1 << 3 | 1 << 4 | 1 << 5 | 1 << 6 | 1 << 7 | 1 << 8 | 1 << 10 | 1 << 11;

/// Reduces a requested set of operations on a resource to those that the client is allowed.
pub(super) fn restrict(operations: &mut i32, access: &Access, kind: ResourceType, name: &str) {
    if *operations != NOT_REQUESTED {
        *operations = access.allowed_operations(*operations, kind, name);
    }
}

/// Like [`restrict`]. A client that may not describe the cluster gets the empty set.
pub(super) fn restrict_cluster(operations: &mut i32, access: &Access) {
    if *operations != NOT_REQUESTED && !access.allows_cluster(Operation::Describe) {
        *operations = 0;
    }
    restrict(operations, access, ResourceType::Cluster, CLUSTER_NAME);
}
