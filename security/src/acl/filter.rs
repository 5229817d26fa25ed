//! The filters of DescribeAcls and DeleteAcls.

use super::model::{
    Acl, AclCodes, InvalidAcl, Operation, PatternType, Permission, ResourceType, WILDCARD,
};

/// The code that matches every value of a field.
const ANY: i8 = 1;
/// The pattern type that selects all patterns that apply to the named resource.
const MATCH: i8 = 2;

/// Selects ACLs. A field that is `None` matches everything; others are compared exactly, so the
/// principal `User:*` selects only ACLs that were created for `User:*`.
#[derive(Clone, Copy, Debug)]
pub struct AclFilter<'a> {
    pub(super) resource_type: Option<ResourceType>,
    pub(super) resource_name: Option<&'a str>,
    pattern_type: Option<PatternType>,
    /// Whether wildcards and prefixes that cover `resource_name` are selected too.
    expands_patterns: bool,
    pub(super) principal: Option<&'a str>,
    pub(super) host: Option<&'a str>,
    operation: Option<Operation>,
    permission: Option<Permission>,
}

impl<'a> AclFilter<'a> {
    /// Converts the fields of a request.
    ///
    /// # Errors
    /// If a code is unknown.
    pub fn decode(
        codes: AclCodes,
        resource_name: Option<&'a str>,
        principal: Option<&'a str>,
        host: Option<&'a str>,
    ) -> Result<Self, InvalidAcl> {
        let expands_patterns = codes.pattern_type == MATCH;
        let pattern_type = if expands_patterns { ANY } else { codes.pattern_type };
        Ok(AclFilter {
            resource_type: field("resource type", codes.resource_type, ResourceType::from_code)?,
            pattern_type: field("pattern type", pattern_type, PatternType::from_code)?,
            operation: field("operation", codes.operation, Operation::from_code)?,
            permission: field("permission type", codes.permission, Permission::from_code)?,
            resource_name,
            expands_patterns,
            principal,
            host,
        })
    }

    pub(super) fn matches(&self, acl: &Acl) -> bool {
        self.matches_pattern(acl)
            && self.operation.is_none_or(|operation| operation == acl.operation)
            && self.permission.is_none_or(|permission| permission == acl.permission)
            && self.principal.is_none_or(|principal| principal == acl.principal)
            && self.host.is_none_or(|host| host == acl.host)
    }

    /// Whether the filter selects the ACL's resource pattern.
    pub(super) fn matches_pattern(&self, acl: &Acl) -> bool {
        self.resource_type.is_none_or(|kind| kind == acl.resource_type)
            && self.pattern_type.is_none_or(|pattern| pattern == acl.pattern_type)
            && self.resource_name.is_none_or(|name| self.matches_name(name, acl))
    }

    fn matches_name(&self, name: &str, acl: &Acl) -> bool {
        let covers = || match acl.pattern_type {
            PatternType::Literal => acl.resource_name == WILDCARD,
            PatternType::Prefixed => name.starts_with(&acl.resource_name),
        };
        name == acl.resource_name || (self.expands_patterns && covers())
    }
}

fn field<T>(
    name: &'static str,
    code: i8,
    decode: fn(i8) -> Option<T>,
) -> Result<Option<T>, InvalidAcl> {
    match code {
        ANY => Ok(None),
        _ => decode(code).map(Some).ok_or(InvalidAcl::Code(name, code)),
    }
}
