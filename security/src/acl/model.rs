//! An ACL and its parts, with their protocol codes.

use protocol::ErrorCode;

use super::host::HostPattern;

/// The name of the only cluster resource.
pub const CLUSTER_NAME: &str = "kafka-cluster";
/// Matches every resource name, user name or host.
pub(super) const WILDCARD: &str = "*";

/// Defines an enum whose discriminants are protocol codes.
macro_rules! coded_enum {
    ($(#[$doc:meta])* $name:ident { $($variant:ident = $code:literal),* $(,)? }) => {
        $(#[$doc])*
        #[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
        #[allow(missing_docs, reason = "the variants have Kafka's names")]
        #[non_exhaustive]
        pub enum $name {
            $($variant = $code),*
        }

        impl $name {
            /// The protocol code.
            pub fn code(self) -> i8 {
                self as i8
            }

            /// The value with this code. `None` for unknown codes and those that only filters use.
            pub fn from_code(code: i8) -> Option<Self> {
                match code {
                    $($code => Some(Self::$variant),)*
                    _ => None,
                }
            }
        }
    };
}

coded_enum! {
    /// What an ACL protects.
    ResourceType {
        Topic = 2, Group = 3, Cluster = 4, TransactionalId = 5, DelegationToken = 6, User = 7,
    }
}

coded_enum! {
    /// How an ACL's resource name is matched.
    PatternType { Literal = 3, Prefixed = 4 }
}

coded_enum! {
    /// What a client does with a resource.
    Operation {
        All = 2, Read = 3, Write = 4, Create = 5, Delete = 6, Alter = 7, Describe = 8,
        ClusterAction = 9, DescribeConfigs = 10, AlterConfigs = 11, IdempotentWrite = 12,
        CreateTokens = 13, DescribeTokens = 14, TwoPhaseCommit = 15,
    }
}

coded_enum! {
    /// The effect of an ACL.
    Permission { Deny = 2, Allow = 3 }
}

impl ResourceType {
    /// The error for a denied operation on a resource of this type.
    pub fn error(self) -> ErrorCode {
        match self {
            ResourceType::Topic => ErrorCode::TopicAuthorizationFailed,
            ResourceType::Group => ErrorCode::GroupAuthorizationFailed,
            ResourceType::TransactionalId => ErrorCode::TransactionalIdAuthorizationFailed,
            ResourceType::Cluster => ErrorCode::ClusterAuthorizationFailed,
            ResourceType::DelegationToken | ResourceType::User => {
                ErrorCode::DelegationTokenAuthorizationFailed
            }
        }
    }
}

impl Operation {
    /// Whether permission for this operation includes `other`. A denial implies nothing.
    pub(super) fn implies(self, other: Operation) -> bool {
        use Operation::*;
        matches!(
            (self, other),
            (Read | Write | Delete | Alter, Describe) | (AlterConfigs, DescribeConfigs)
        )
    }
}

/// Allows or denies one principal an operation on the resources that match a pattern.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Acl {
    /// The type of the resources.
    pub resource_type: ResourceType,
    /// Whether `resource_name` is a whole name or a prefix.
    pub pattern_type: PatternType,
    /// The name or prefix. The literal name `*` matches every resource of the type.
    pub resource_name: String,
    /// `User:name`, or `User:*` for everyone.
    pub principal: String,
    /// The client's IP address, a CIDR block or `*`.
    pub host: String,
    /// The operation.
    pub operation: Operation,
    /// Whether it is allowed or denied.
    pub permission: Permission,
}

/// The enumerated fields of an ACL or a filter, as a request or record has them.
#[derive(Clone, Copy, Debug)]
pub struct AclCodes {
    /// A [`ResourceType`] code.
    pub resource_type: i8,
    /// A [`PatternType`] code.
    pub pattern_type: i8,
    /// An [`Operation`] code.
    pub operation: i8,
    /// A [`Permission`] code.
    pub permission: i8,
}

/// Why an ACL or a filter is rejected.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum InvalidAcl {
    /// The named field has an unknown code, or one that only a filter may have.
    #[error("invalid {0} {1}")]
    Code(&'static str, i8),
    /// A cluster resource has another name than [`CLUSTER_NAME`].
    #[error("the only valid name for the cluster resource is {CLUSTER_NAME}")]
    ClusterName,
    /// The named field is empty.
    #[error("the {0} must not be empty; use * to match any")]
    Empty(&'static str),
    /// The principal has no type.
    #[error("invalid principal {0:.200}; use TYPE:NAME, such as User:alice")]
    Principal(String),
    /// The host has a slash but is no CIDR block.
    #[error("invalid CIDR block {0:.200}; use an address and a prefix length, such as 10.0.0.0/8")]
    Cidr(String),
}

impl Acl {
    /// Allows an operation on one resource, from any host.
    pub fn allow(principal: &str, operation: Operation, kind: ResourceType, name: &str) -> Acl {
        Acl {
            resource_type: kind,
            pattern_type: PatternType::Literal,
            resource_name: name.to_owned(),
            principal: principal.to_owned(),
            host: WILDCARD.to_owned(),
            operation,
            permission: Permission::Allow,
        }
    }

    /// Converts the fields of a request or record.
    ///
    /// # Errors
    /// If a code is not valid in an ACL.
    pub fn decode(
        codes: AclCodes,
        resource_name: &str,
        principal: &str,
        host: &str,
    ) -> Result<Acl, InvalidAcl> {
        let AclCodes { resource_type, pattern_type, operation, permission } = codes;
        Ok(Acl {
            resource_type: ResourceType::from_code(resource_type)
                .ok_or(InvalidAcl::Code("resource type", resource_type))?,
            pattern_type: PatternType::from_code(pattern_type)
                .ok_or(InvalidAcl::Code("pattern type", pattern_type))?,
            operation: Operation::from_code(operation)
                .ok_or(InvalidAcl::Code("operation", operation))?,
            permission: Permission::from_code(permission)
                .ok_or(InvalidAcl::Code("permission type", permission))?,
            resource_name: resource_name.to_owned(),
            principal: principal.to_owned(),
            host: host.to_owned(),
        })
    }

    /// Checks the text fields of a new ACL.
    ///
    /// # Errors
    /// The first invalid field.
    pub fn validate(&self) -> Result<(), InvalidAcl> {
        if self.resource_type == ResourceType::Cluster && self.resource_name != CLUSTER_NAME {
            Err(InvalidAcl::ClusterName)
        } else if self.resource_name.is_empty() {
            Err(InvalidAcl::Empty("resource name"))
        } else if !self.principal.contains(':') {
            Err(InvalidAcl::Principal(self.principal.clone()))
        } else if self.host.is_empty() {
            Err(InvalidAcl::Empty("host"))
        } else if self.has_cidr_host() && HostPattern::parse(&self.host) == HostPattern::Nothing {
            Err(InvalidAcl::Cidr(self.host.clone()))
        } else {
            Ok(())
        }
    }

    /// Whether the host is meant as a CIDR block (KIP-1276).
    pub fn has_cidr_host(&self) -> bool {
        self.host.contains('/')
    }
}
