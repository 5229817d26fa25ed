//! Decides what one client may do.
//!
//! The first rule that applies wins:
//!
//! 1. A super user is allowed.
//! 2. Everyone else is denied until the ACLs are loaded.
//! 3. A matching `Deny` ACL denies.
//! 4. A matching `Allow` ACL allows.
//! 5. If no ACL at all applies to the resource, `allow.everyone.if.no.acl.found` decides.
//! 6. The operation is denied.

use std::fmt;
use std::net::IpAddr;
use std::sync::Arc;
use std::time::Duration;

use super::authorizer::Authorizer;
use super::host::{HostPattern, java_text};
use super::model::{Acl, CLUSTER_NAME, Operation, PatternType, Permission, ResourceType, WILDCARD};
use super::set::AclSet;
use crate::Principal;

/// Longer names are truncated in the log.
const MAX_LOGGED_CHARS: usize = 256;

/// Who sent a request.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Client {
    /// The authenticated user.
    pub principal: Principal,
    /// Its address. Without one, only ACLs for every host match.
    pub address: Option<IpAddr>,
}

/// The permissions of one client, under the ACLs at the time of its request. Cheap to clone.
#[derive(Clone)]
pub struct Access {
    pub(super) authorizer: Arc<Authorizer>,
    pub(super) acls: Option<Arc<AclSet>>,
    pub(super) client: Client,
    pub(super) is_super_user: bool,
    pub(super) request: &'static str,
    pub(super) now: Duration,
}

impl fmt::Debug for Access {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Access").field("client", &self.client).finish_non_exhaustive()
    }
}

impl Access {
    /// Whether the client is listed in `super.users`.
    pub fn is_super_user(&self) -> bool {
        self.is_super_user
    }

    /// Whether the operation is allowed. Use this to filter results or to try an alternative
    /// permission; a denial is not logged.
    pub fn allows(&self, operation: Operation, kind: ResourceType, name: &str) -> bool {
        self.denial(operation, kind, name).is_none()
    }

    /// Whether an operation that the client requested is allowed. Logs a denial.
    pub fn authorize(&self, operation: Operation, kind: ResourceType, name: &str) -> bool {
        let Some(reason) = self.denial(operation, kind, name) else { return true };
        let shorten = |text: &str| text.chars().take(MAX_LOGGED_CHARS).collect::<String>();
        let host = self.client.address.map_or_else(|| "unknown".to_owned(), java_text);
        let message = format!(
            "denied {operation:?} on {kind:?} {:?} to {:?} from host {host} for {}: {reason}",
            shorten(name),
            shorten(&self.client.principal.to_string()),
            self.request,
        );
        self.authorizer.denials.log(message, self.now);
        false
    }

    /// [`Access::allows`] for the cluster resource.
    pub fn allows_cluster(&self, operation: Operation) -> bool {
        self.allows(operation, ResourceType::Cluster, CLUSTER_NAME)
    }

    /// [`Access::authorize`] for the cluster resource.
    pub fn authorize_cluster(&self, operation: Operation) -> bool {
        self.authorize(operation, ResourceType::Cluster, CLUSTER_NAME)
    }

    /// Whether the operation is allowed on at least one resource of this type, existing or not
    /// (KIP-679).
    pub fn allows_any(&self, operation: Operation, kind: ResourceType) -> bool {
        // Kafka tries this name first, which covers super users and unprotected resources.
        if self.allows(operation, kind, "hardcode") {
            return true;
        }
        let Some(acls) = &self.acls else { return false };
        let is_denied = |allowed: &Acl| {
            let mut is_denied = false;
            acls.for_each_pattern(kind, &allowed.resource_name, &mut |entries| {
                is_denied |= entries.iter().any(|(acl, host)| {
                    acl.permission == Permission::Deny
                        && self.applies(acl, *host, operation)
                        && covers(acl, allowed)
                });
            });
            is_denied
        };
        acls.of_type(kind).any(|(acl, host)| {
            acl.permission == Permission::Allow
                && self.applies(acl, *host, operation)
                && !is_denied(acl)
        })
    }

    /// Clears the operations that are not allowed from a bit set of operation codes (KIP-430).
    pub fn allowed_operations(&self, candidates: i32, kind: ResourceType, name: &str) -> i32 {
        let operations = (0..31).filter_map(Operation::from_code);
        let candidates = operations.filter(|operation| candidates & (1 << operation.code()) != 0);
        let allowed = candidates.filter(|operation| self.allows(*operation, kind, name));
        allowed.map(|operation| 1 << operation.code()).sum()
    }

    /// Why the operation is denied, if it is.
    fn denial(&self, operation: Operation, kind: ResourceType, name: &str) -> Option<&'static str> {
        if self.is_super_user {
            return None;
        }
        let Some(acls) = &self.acls else {
            return Some("only super.users are allowed until the ACLs are loaded");
        };
        let (mut is_protected, mut is_allowed, mut is_denied) = (false, false, false);
        acls.for_each_pattern(kind, name, &mut |entries| {
            is_protected = true;
            for (acl, _) in entries.iter().filter(|(acl, at)| self.applies(acl, **at, operation)) {
                is_allowed |= acl.permission == Permission::Allow;
                is_denied |= acl.permission == Permission::Deny;
            }
        });
        if is_denied {
            Some("an ACL denies it")
        } else if is_allowed || (!is_protected && self.authorizer.allows_unprotected) {
            None
        } else {
            Some("no ACL allows it")
        }
    }

    /// Whether an ACL is about this client and operation.
    fn applies(&self, acl: &Acl, host: HostPattern, operation: Operation) -> bool {
        let is_client = |name: &str| name == WILDCARD || name == self.client.principal.name();
        let is_implied = acl.permission == Permission::Allow && acl.operation.implies(operation);
        (acl.operation == operation || acl.operation == Operation::All || is_implied)
            && acl.principal.strip_prefix("User:").is_some_and(is_client)
            && host.matches(self.client.address)
    }
}

/// Whether `outer`, which matches the name in `inner`, matches every resource that `inner` does.
fn covers(outer: &Acl, inner: &Acl) -> bool {
    let is_wildcard =
        |acl: &Acl| acl.pattern_type == PatternType::Literal && acl.resource_name == WILDCARD;
    let is_narrower =
        outer.pattern_type == PatternType::Literal && inner.pattern_type == PatternType::Prefixed;
    is_wildcard(outer) || !(is_wildcard(inner) || is_narrower)
}
