//! One node's authorizer settings.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use super::access::{Access, Client};
use super::denials::DenialLog;
use super::set::AclSet;
use crate::Principal;

/// The only supported value of `authorizer.class.name`.
pub const STANDARD_AUTHORIZER: &str = "org.apache.kafka.metadata.authorizer.StandardAuthorizer";

const CLASS_KEY: &str = "authorizer.class.name";
const SUPER_USERS_KEY: &str = "super.users";
const DEFAULT_KEY: &str = "allow.everyone.if.no.acl.found";

/// An authorizer setting that prevents startup.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct InvalidSetting {
    /// The config key.
    pub key: &'static str,
    /// Its value.
    pub value: String,
    /// What is wrong, and the remedy.
    pub reason: String,
}

/// The settings that apply on top of the ACLs, and the log of denials.
#[derive(Debug, Default)]
pub struct Authorizer {
    pub(super) super_users: BTreeSet<Principal>,
    /// Whether everyone may use a resource to which no ACL applies.
    pub(super) allows_unprotected: bool,
    pub(super) denials: DenialLog,
}

impl Authorizer {
    /// Reads a node's properties. Returns `None` if they configure no authorizer.
    ///
    /// # Errors
    /// If the authorizer class is not supported, or a super user is malformed.
    pub fn from_properties(
        properties: &BTreeMap<String, String>,
    ) -> Result<Option<Authorizer>, InvalidSetting> {
        let value = |key: &str| properties.get(key).map_or("", |value| value.trim());
        let invalid = |key, reason| InvalidSetting { key, value: value(key).to_owned(), reason };
        match value(CLASS_KEY) {
            "" => return Ok(None),
            STANDARD_AUTHORIZER => {}
            _ => {
                let reason = format!("the only supported authorizer is {STANDARD_AUTHORIZER}");
                return Err(invalid(CLASS_KEY, reason));
            }
        }
        let mut super_users = BTreeSet::new();
        for user in value(SUPER_USERS_KEY).split(';').map(str::trim) {
            if !user.is_empty() && !user.contains(':') {
                let reason = "list principals with their type, as in User:admin;User:broker";
                return Err(invalid(SUPER_USERS_KEY, reason.to_owned()));
            }
            // No client can have a principal of another type.
            super_users.extend(Principal::parse(user));
        }
        // As in Kafka, any other text means false.
        let allows_unprotected = value(DEFAULT_KEY).eq_ignore_ascii_case("true");
        Ok(Some(Authorizer { super_users, allows_unprotected, denials: DenialLog::default() }))
    }

    /// Like [`Authorizer::from_properties`], for properties that were validated at startup. If
    /// they are invalid after all, only ACLs grant access.
    pub fn configured(properties: &BTreeMap<String, String>) -> Option<Arc<Authorizer>> {
        Self::from_properties(properties).unwrap_or_else(|_| Some(Self::default())).map(Arc::new)
    }

    /// The permissions of `client` for one request. `acls` is `None` until the node has loaded
    /// them. `request` and the monotonic time `now` are used to log denials.
    pub fn access(
        self: &Arc<Self>,
        acls: Option<Arc<AclSet>>,
        client: Client,
        request: &'static str,
        now: Duration,
    ) -> Access {
        let is_super_user = self.super_users.contains(&client.principal);
        Access { authorizer: self.clone(), acls, client, is_super_user, request, now }
    }
}
