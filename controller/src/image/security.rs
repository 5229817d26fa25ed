//! The ACLs and SCRAM credentials of an image, and their records.

use std::collections::BTreeMap;
use std::sync::Arc;

use security::acl::{Acl, AclCodes, AclSet};
use security::scram::{ScramCredential, ScramMechanism};

use super::{ApplyError, ClusterImage};
use crate::collections::update;
use crate::records::{AccessControlEntry, MetadataRecord, ScramKeys, UserScramCredential};

/// Credentials by user name and mechanism. Every user has at least one.
pub type ScramCredentials = BTreeMap<String, UserCredentials>;
pub(super) type UserCredentials = BTreeMap<ScramMechanism, ScramCredential>;

impl AccessControlEntry {
    /// The record that adds `acl`.
    pub fn adding(acl: &Acl) -> Self {
        AccessControlEntry {
            resource_type: acl.resource_type.code().into(),
            pattern_type: acl.pattern_type.code().into(),
            resource_name: acl.resource_name.clone(),
            principal: acl.principal.clone(),
            host: acl.host.clone(),
            operation: acl.operation.code().into(),
            permission: acl.permission.code().into(),
            removed: false,
        }
    }

    /// The record that removes `acl`.
    pub fn removing(acl: &Acl) -> Self {
        AccessControlEntry { removed: true, ..Self::adding(acl) }
    }
}

impl UserScramCredential {
    /// The record that sets a credential, or deletes it if `credential` is `None`.
    pub fn new(
        user: &str,
        mechanism: ScramMechanism,
        credential: Option<&ScramCredential>,
    ) -> Self {
        let keys = credential.cloned().map(|credential| ScramKeys {
            salt: credential.salt,
            stored_key: credential.stored_key,
            server_key: credential.server_key,
            iterations: credential.iterations,
        });
        UserScramCredential { user: user.to_owned(), mechanism: mechanism.code().into(), keys }
    }
}

/// Narrows a record field to a protocol code. A value out of range becomes the unknown code 0.
fn code(field: i32) -> i8 {
    i8::try_from(field).unwrap_or(0)
}

impl ClusterImage {
    /// All ACLs. The pointer changes only when a record or snapshot replaces them.
    pub fn acls(&self) -> &Arc<AclSet> {
        &self.acls
    }

    /// The users that have a SCRAM credential, in order.
    pub fn scram_users(&self) -> impl Iterator<Item = &String> {
        self.credentials.keys()
    }

    /// A user's credentials by mechanism. `None` if there are none.
    pub fn scram_credentials_of(&self, user: &str) -> Option<&UserCredentials> {
        self.credentials.get(user)
    }

    /// A user's credential for one mechanism.
    pub fn scram_credential(
        &self,
        user: &str,
        mechanism: ScramMechanism,
    ) -> Option<&ScramCredential> {
        self.credentials.get(user)?.get(&mechanism)
    }

    pub(super) fn apply_acl(&mut self, record: &AccessControlEntry) -> Result<(), ApplyError> {
        let codes = AclCodes {
            resource_type: code(record.resource_type),
            pattern_type: code(record.pattern_type),
            operation: code(record.operation),
            permission: code(record.permission),
        };
        // Skipping an ACL of a newer version could drop a denial.
        let acl = Acl::decode(codes, &record.resource_name, &record.principal, &record.host)
            .map_err(|_| ApplyError::UnknownKind)?;
        let acls = Arc::make_mut(&mut self.acls);
        if record.removed {
            acls.remove(&acl);
        } else {
            acls.insert(acl);
        }
        Ok(())
    }

    pub(super) fn apply_credential(
        &mut self,
        record: &UserScramCredential,
    ) -> Result<(), ApplyError> {
        let mechanism =
            ScramMechanism::from_code(code(record.mechanism)).ok_or(ApplyError::UnknownKind)?;
        #[allow(deprecated)]
        self.released.credentials.take();
        update(&mut self.credentials, &record.user, |credentials| {
            match record.keys.clone() {
                Some(ScramKeys { salt, stored_key, server_key, iterations }) => credentials.insert(
                    mechanism,
                    ScramCredential { salt, stored_key, server_key, iterations },
                ),
                None => credentials.remove(&mechanism),
            };
        });
        Ok(())
    }

    /// Appends the records that recreate the ACLs and credentials.
    pub(super) fn write_security_records(&self, records: &mut Vec<MetadataRecord>) {
        records.extend(self.acls.iter().map(|acl| AccessControlEntry::adding(acl).into()));
        for (user, credentials) in self.credentials.iter() {
            for (mechanism, credential) in credentials {
                records.push(UserScramCredential::new(user, *mechanism, Some(credential)).into());
            }
        }
    }
}
