//! Resource patterns and ACL entries, as Kafka's tool parses and prints them.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt::{self, Debug};

use anyhow::{Context, Result, ensure};
use clap::ValueEnum;
use protocol::messages::describe_acls_response::DescribeAclsResource;
use security::acl::{Acl, AclCodes, Operation, PatternType, Permission, ResourceType};

use crate::table::{join, printable};

/// In a filter, the code that matches every resource type, operation or permission.
pub(super) const ANY: i8 = 1;

/// The entries of each resource pattern.
pub(super) type Acls = BTreeMap<Pattern, BTreeSet<Entry>>;

/// A pattern type or a filter of them. The discriminants are protocol codes.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, ValueEnum)]
pub(super) enum PatternFilter {
    /// Literal and prefixed ACLs with exactly this name (not with --add)
    Any = 1,
    /// Every ACL that applies to the resource (not with --add)
    Match = 2,
    /// The whole name
    Literal = 3,
    /// The start of a name
    Prefixed = 4,
}

#[derive(Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Pattern {
    pub(super) resource_type: ResourceType,
    pub(super) name: String,
    pub(super) pattern_type: PatternFilter,
}

#[derive(Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Entry {
    pub(super) principal: String,
    pub(super) host: String,
    pub(super) operation: Operation,
    pub(super) permission: Permission,
}

impl fmt::Display for Pattern {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(
            f,
            "ResourcePattern(resourceType={}, name={}, patternType={})",
            java_name(self.resource_type),
            printable(&self.name),
            java_name(self.pattern_type)
        )
    }
}

impl fmt::Display for Entry {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(
            f,
            "(principal={}, host={}, operation={}, permissionType={})",
            printable(&self.principal),
            printable(&self.host),
            java_name(self.operation),
            java_name(self.permission)
        )
    }
}

/// The name of a variant as a Java constant, such as `DESCRIBE_CONFIGS`.
fn java_name(variant: impl Debug) -> String {
    let mut name = String::new();
    for letter in format!("{variant:?}").chars() {
        if letter.is_ascii_uppercase() && !name.is_empty() {
            name.push('_');
        }
        name.push(letter.to_ascii_uppercase());
    }
    name
}

/// Lists operations by the names that `--operation` takes.
pub(super) fn operation_names(operations: impl Iterator<Item = Operation>) -> String {
    join(operations.map(|operation| format!("{operation:?}")), ", ")
}

pub(super) fn parse_operation(text: &str) -> Result<Operation> {
    let all = || (0..i8::MAX).filter_map(Operation::from_code);
    let found = all().find(|one| format!("{one:?}").eq_ignore_ascii_case(text.trim()));
    found.with_context(|| format!("expected one of {}", operation_names(all())))
}

pub(super) fn parse_principal(text: &str) -> Result<String> {
    ensure!(text.contains(':'), "expected TYPE:NAME, such as User:alice");
    Ok(text.trim().to_owned())
}

pub(super) fn decode(resources: &[DescribeAclsResource]) -> Result<Acls> {
    let mut acls = Acls::new();
    for resource in resources {
        for described in &resource.acls {
            let codes = AclCodes {
                resource_type: resource.resource_type,
                pattern_type: resource.pattern_type,
                operation: described.operation,
                permission: described.permission_type,
            };
            let acl =
                Acl::decode(codes, &resource.resource_name, &described.principal, &described.host)?;
            let Acl {
                resource_type, resource_name, principal, host, operation, permission, ..
            } = acl;
            let pattern_type = match acl.pattern_type {
                PatternType::Prefixed => PatternFilter::Prefixed,
                _ => PatternFilter::Literal,
            };
            let pattern = Pattern { resource_type, name: resource_name, pattern_type };
            acls.entry(pattern).or_default().insert(Entry {
                principal,
                host,
                operation,
                permission,
            });
        }
    }
    Ok(acls)
}
