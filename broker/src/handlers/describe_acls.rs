//! DescribeAcls: lists the ACLs in this broker's metadata that match a filter, grouped by resource
//! pattern. As in Kafka, a filter with an unknown code matches nothing.

use protocol::ErrorCode;
use protocol::messages::describe_acls_response::{AclDescription, DescribeAclsResource};
use protocol::messages::{DescribeAclsRequest, DescribeAclsResponse};
use security::acl::{Acl, AclCodes, AclFilter, AclSet};

use crate::core::Broker;

pub(super) fn handle(core: &Broker, request: &DescribeAclsRequest) -> DescribeAclsResponse {
    if core.authorization.is_none() {
        let message = "no authorizer is configured on the broker; set authorizer.class.name";
        return DescribeAclsResponse {
            error_code: ErrorCode::SecurityDisabled.code(),
            error_message: Some(message.to_owned()),
            ..Default::default()
        };
    }
    describe_acls(core.metadata().image.acls(), request)
}

/// The ACLs that match the request's filter. The caller authorizes the request.
pub fn describe_acls(acls: &AclSet, request: &DescribeAclsRequest) -> DescribeAclsResponse {
    let codes = AclCodes {
        resource_type: request.resource_type_filter,
        pattern_type: request.pattern_type_filter,
        operation: request.operation,
        permission: request.permission_type,
    };
    let filter = AclFilter::decode(
        codes,
        request.resource_name_filter.as_deref(),
        request.principal_filter.as_deref(),
        request.host_filter.as_deref(),
    );
    let acls = filter.map(|filter| acls.matching(&filter)).unwrap_or_default();
    let resources = acls.chunk_by(|a, b| pattern(a) == pattern(b)).map(|acls| {
        let (resource_type, pattern_type, name) = pattern(acls[0]);
        DescribeAclsResource {
            resource_type,
            pattern_type,
            resource_name: name.to_owned(),
            acls: acls.iter().map(|acl| describe(acl)).collect(),
            ..Default::default()
        }
    });
    DescribeAclsResponse { resources: resources.collect(), ..Default::default() }
}

fn pattern(acl: &Acl) -> (i8, i8, &str) {
    (acl.resource_type.code(), acl.pattern_type.code(), &acl.resource_name)
}

fn describe(acl: &Acl) -> AclDescription {
    AclDescription {
        principal: acl.principal.clone(),
        host: acl.host.clone(),
        operation: acl.operation.code(),
        permission_type: acl.permission.code(),
        ..Default::default()
    }
}
