//! Expands the options of `kafka-acls` into resource patterns and their entries.

use std::collections::BTreeSet;

use anyhow::{Result, ensure};
use security::acl::{CLUSTER_NAME, Operation, Permission, ResourceType};

use super::Options;
use super::model::{Acls, Entry, Pattern, PatternFilter, operation_names};

/// The resources that the options name. They have no entries unless the options name a principal.
pub(super) fn acls(options: &Options) -> Result<Acls> {
    ensure!(options.producer || !options.idempotent, "--idempotent needs --producer");
    ensure!(
        !options.consumer
            || options.producer
            || !options.cluster && options.transactional_id.is_empty(),
        "--consumer takes --cluster and --transactional-id only together with --producer"
    );
    let is_filter =
        matches!(options.resource_pattern_type, PatternFilter::Any | PatternFilter::Match);
    ensure!(!(options.add && is_filter), "--add needs --resource-pattern-type literal or prefixed");
    let patterns = patterns(options);
    ensure!(
        options.list || !patterns.is_empty(),
        "name a resource with --topic, --group, --transactional-id, --delegation-token or \
         --user-principal, or with --cluster and the literal pattern type"
    );
    let mut acls = Acls::new();
    for pattern in patterns {
        let operations = operations(options, pattern.resource_type);
        if operations.is_empty() {
            continue;
        }
        let entries = entries(options, &operations);
        let supported = supported_operations(pattern.resource_type);
        ensure!(
            entries.iter().all(|entry| supported.contains(&entry.operation)),
            "a {:?} resource supports only the operations {}",
            pattern.resource_type,
            operation_names(supported.iter().copied())
        );
        ensure!(
            !(options.add && entries.is_empty()),
            "--add needs --allow-principal or --deny-principal"
        );
        acls.insert(pattern, entries);
    }
    Ok(acls)
}

fn patterns(options: &Options) -> Vec<Pattern> {
    let pattern_type = options.resource_pattern_type;
    let mut patterns = Vec::new();
    for (resource_type, names) in [
        (ResourceType::Topic, &options.topic),
        (ResourceType::Group, &options.group),
        (ResourceType::TransactionalId, &options.transactional_id),
        (ResourceType::DelegationToken, &options.delegation_token),
        (ResourceType::User, &options.user_principal),
    ] {
        // Kafka trims every name but a transactional id.
        let is_exact = resource_type == ResourceType::TransactionalId;
        let names = names.iter().map(|name| if is_exact { name.as_str() } else { name.trim() });
        patterns.extend(names.map(|name| Pattern {
            resource_type,
            name: name.into(),
            pattern_type,
        }));
    }
    if options.idempotent || options.cluster && pattern_type == PatternFilter::Literal {
        patterns.push(Pattern {
            resource_type: ResourceType::Cluster,
            name: CLUSTER_NAME.into(),
            pattern_type: PatternFilter::Literal,
        });
    }
    patterns
}

/// The operations on resources of one type. `--producer` and `--consumer` have none for some.
fn operations(options: &Options, resource_type: ResourceType) -> Vec<Operation> {
    use Operation::{Create, Describe, IdempotentWrite, Read, Write};
    if !options.producer && !options.consumer {
        return options.operation.clone();
    }
    let grants: [(bool, ResourceType, &[Operation]); 5] = [
        (options.producer, ResourceType::Topic, &[Write, Describe, Create]),
        (options.producer, ResourceType::TransactionalId, &[Write, Describe]),
        (options.idempotent, ResourceType::Cluster, &[IdempotentWrite]),
        (options.consumer, ResourceType::Topic, &[Read, Describe]),
        (options.consumer, ResourceType::Group, &[Read]),
    ];
    let grants = grants.into_iter().filter(|(is_set, kind, _)| *is_set && *kind == resource_type);
    grants.flat_map(|(_, _, operations)| operations).copied().collect()
}

fn entries(options: &Options, operations: &[Operation]) -> BTreeSet<Entry> {
    let mut entries = BTreeSet::new();
    for (permission, principals, hosts) in [
        (Permission::Allow, &options.allow_principal, &options.allow_host),
        (Permission::Deny, &options.deny_principal, &options.deny_host),
    ] {
        for principal in principals {
            for host in hosts {
                entries.extend(operations.iter().map(|&operation| Entry {
                    principal: principal.clone(),
                    host: host.trim().to_owned(),
                    operation,
                    permission,
                }));
            }
        }
    }
    entries
}

fn supported_operations(resource_type: ResourceType) -> &'static [Operation] {
    use Operation::*;
    match resource_type {
        ResourceType::Topic => {
            &[All, Read, Write, Create, Delete, Alter, Describe, DescribeConfigs, AlterConfigs]
        }
        ResourceType::Group => &[All, Read, Delete, Describe, DescribeConfigs, AlterConfigs],
        ResourceType::Cluster => &[
            All,
            Create,
            Alter,
            Describe,
            ClusterAction,
            DescribeConfigs,
            AlterConfigs,
            IdempotentWrite,
        ],
        ResourceType::TransactionalId => &[All, Write, Describe, TwoPhaseCommit],
        ResourceType::User => &[All, CreateTokens, DescribeTokens],
        _ => &[All, Describe],
    }
}
