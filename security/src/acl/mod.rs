//! Access control lists, with the semantics of Kafka's `StandardAuthorizer`.
//!
//! An [`AclSet`] is part of the cluster metadata, and an [`Authorizer`] holds one node's settings.
//! Together with a client's identity they yield an [`Access`], which makes the decisions for one
//! request.
//!
//! ```
//! use std::collections::BTreeMap;
//! use std::sync::Arc;
//! use std::time::Duration;
//!
//! use security::Principal;
//! use security::acl::{self, Acl, AclSet, Authorizer, Client, Operation, ResourceType};
//!
//! let mut acls = AclSet::default();
//! acls.insert(Acl::allow("User:alice", Operation::Read, ResourceType::Topic, "orders"));
//! let settings = [("authorizer.class.name".into(), acl::STANDARD_AUTHORIZER.into())];
//! let authorizer = Authorizer::configured(&BTreeMap::from(settings)).unwrap();
//! let alice = Client { principal: Principal::user("alice"), address: None };
//! let access = authorizer.access(Some(Arc::new(acls)), alice, "Fetch", Duration::ZERO);
//! assert!(access.allows(Operation::Describe, ResourceType::Topic, "orders"));
//! assert!(!access.allows(Operation::Write, ResourceType::Topic, "orders"));
//! ```

mod access;
mod authorizer;
mod denials;
mod filter;
mod host;
mod model;
mod set;
#[cfg(test)]
mod tests;

pub use access::{Access, Client};
pub use authorizer::{Authorizer, InvalidSetting, STANDARD_AUTHORIZER};
pub use filter::AclFilter;
pub use model::{
    Acl, AclCodes, CLUSTER_NAME, InvalidAcl, Operation, PatternType, Permission, ResourceType,
};
pub use set::AclSet;
