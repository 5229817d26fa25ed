//! CreateAcls and DeleteAcls. Each creation or filter has its own result, and all changes of a
//! request commit together.
//!
//! Creating an ACL that exists succeeds without a record. Every filter sees the ACLs as they were
//! before the request, so two filters can both report the same ACL.

use std::collections::BTreeSet;

use protocol::ErrorCode;
use protocol::messages::create_acls_request::AclCreation;
use protocol::messages::create_acls_response::AclCreationResult;
use protocol::messages::delete_acls_request::DeleteAclsFilter;
use protocol::messages::delete_acls_response::{DeleteAclsFilterResult, DeleteAclsMatchingAcl};
use protocol::messages::{
    CreateAclsRequest, CreateAclsResponse, DeleteAclsRequest, DeleteAclsResponse,
};
use security::acl::{Acl, AclCodes, AclFilter, InvalidAcl};

use super::{ApiError, ControllerState, code_and_message};
use crate::records::AccessControlEntry;

/// Kafka's limit on the ACLs that one request creates or deletes.
const MAX_CHANGES: usize = 10_000;
/// Limits a DeleteAcls response, which grows with the product of filters and ACLs.
const MAX_MATCHED_BYTES: usize = 16 << 20;
/// The approximate memory of a reported ACL, without its text.
const MATCH_OVERHEAD_BYTES: usize = 160;
/// The first `metadata.version` with CIDR hosts: 4.4-IV1.
const FIRST_WITH_CIDR: i16 = 32;

impl From<InvalidAcl> for ApiError {
    fn from(error: InvalidAcl) -> Self {
        ApiError::new(ErrorCode::InvalidRequest, error.to_string())
    }
}

impl ControllerState {
    pub(super) fn on_create_acls(&mut self, request: &CreateAclsRequest) -> CreateAclsResponse {
        let mut added = BTreeSet::new();
        let mut outcomes = Vec::with_capacity(request.creations.len());
        for creation in &request.creations {
            let acl = self.check_authorizer().and_then(|()| self.new_acl(creation));
            outcomes.push(acl.map(|acl| {
                added.extend(Some(acl).filter(|acl| !self.image.acls.contains(acl)));
            }));
        }
        if added.len() > MAX_CHANGES {
            let message = format!("one request can create at most {MAX_CHANGES} ACLs");
            for outcome in outcomes.iter_mut().filter(|outcome| outcome.is_ok()) {
                *outcome = Err(ApiError::new(ErrorCode::PolicyViolation, message.as_str()));
            }
            added.clear();
        }
        for acl in &added {
            self.emit(AccessControlEntry::adding(acl));
        }
        let results = outcomes.into_iter().map(|outcome| {
            let (error_code, error_message) = code_and_message(outcome);
            // Kafka leaves the default, an empty message, in a successful result.
            let error_message = Some(error_message.unwrap_or_default());
            AclCreationResult { error_code, error_message, ..Default::default() }
        });
        CreateAclsResponse { results: results.collect(), ..Default::default() }
    }

    fn check_authorizer(&self) -> Result<(), ApiError> {
        let message = "no authorizer is configured on the controller; set authorizer.class.name";
        let disabled = || ApiError::new(ErrorCode::SecurityDisabled, message);
        self.authorizer.as_ref().map(drop).ok_or_else(disabled)
    }

    fn new_acl(&self, creation: &AclCreation) -> Result<Acl, ApiError> {
        let codes = AclCodes {
            resource_type: creation.resource_type,
            pattern_type: creation.resource_pattern_type,
            operation: creation.operation,
            permission: creation.permission_type,
        };
        let acl = Acl::decode(codes, &creation.resource_name, &creation.principal, &creation.host)?;
        acl.validate()?;
        if acl.has_cidr_host() {
            self.require_metadata_version(FIRST_WITH_CIDR, "a CIDR host")?;
        }
        Ok(acl)
    }

    pub(super) fn on_delete_acls(&mut self, request: &DeleteAclsRequest) -> DeleteAclsResponse {
        let filter_results = self
            .check_authorizer()
            .and_then(|()| self.delete_acls(&request.filters))
            .unwrap_or_else(|error| vec![filter_error(error); request.filters.len()]);
        DeleteAclsResponse { filter_results, ..Default::default() }
    }

    /// Deletes nothing if the request exceeds a limit.
    fn delete_acls(
        &mut self,
        filters: &[DeleteAclsFilter],
    ) -> Result<Vec<DeleteAclsFilterResult>, ApiError> {
        let over_limit = |limit: String| {
            let message = format!("one request can have at most {limit}; split it");
            Err(ApiError::new(ErrorCode::InvalidRequest, message))
        };
        if filters.len() > MAX_CHANGES {
            return over_limit(format!("{MAX_CHANGES} filters"));
        }
        let acls = self.image.acls.clone();
        let (mut results, mut removed, mut bytes) = (Vec::new(), BTreeSet::new(), 0);
        for filter in filters {
            let matched = match decode_filter(filter) {
                Ok(filter) => acls.matching(&filter),
                Err(error) => {
                    results.push(filter_error(error.into()));
                    continue;
                }
            };
            for acl in &matched {
                let text_bytes = acl.resource_name.len() + acl.principal.len() + acl.host.len();
                bytes += MATCH_OVERHEAD_BYTES + text_bytes;
                removed.insert(*acl);
            }
            if removed.len() > MAX_CHANGES || bytes > MAX_MATCHED_BYTES {
                let megabytes = MAX_MATCHED_BYTES >> 20;
                return over_limit(format!("{MAX_CHANGES} matching ACLs, of {megabytes} MiB"));
            }
            let matching_acls = matched.into_iter().map(matching_acl).collect();
            let error_message = None;
            results.push(DeleteAclsFilterResult {
                matching_acls,
                error_message,
                ..Default::default()
            });
        }
        for acl in removed {
            self.emit(AccessControlEntry::removing(acl));
        }
        Ok(results)
    }
}

fn decode_filter(filter: &DeleteAclsFilter) -> Result<AclFilter<'_>, InvalidAcl> {
    let codes = AclCodes {
        resource_type: filter.resource_type_filter,
        pattern_type: filter.pattern_type_filter,
        operation: filter.operation,
        permission: filter.permission_type,
    };
    let (name, principal) = (&filter.resource_name_filter, &filter.principal_filter);
    AclFilter::decode(codes, name.as_deref(), principal.as_deref(), filter.host_filter.as_deref())
}

fn filter_error(error: ApiError) -> DeleteAclsFilterResult {
    let (error_code, error_message) = code_and_message(Err(error));
    DeleteAclsFilterResult { error_code, error_message, ..Default::default() }
}

fn matching_acl(acl: &Acl) -> DeleteAclsMatchingAcl {
    DeleteAclsMatchingAcl {
        error_message: None,
        resource_type: acl.resource_type.code(),
        resource_name: acl.resource_name.clone(),
        pattern_type: acl.pattern_type.code(),
        principal: acl.principal.clone(),
        host: acl.host.clone(),
        operation: acl.operation.code(),
        permission_type: acl.permission.code(),
        ..Default::default()
    }
}
