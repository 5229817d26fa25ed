//! `kafka-acls`: adds, removes and lists ACLs.

mod model;
mod selection;

use std::io::{self, Write};

use anyhow::{Result, ensure};
use clap::{ArgGroup, Args};
use protocol::messages::create_acls_request::AclCreation;
use protocol::messages::delete_acls_request::DeleteAclsFilter;
use protocol::messages::{CreateAclsRequest, DeleteAclsRequest, DescribeAclsRequest};
use security::acl::Operation;

use self::model::{ANY, Acls, Entry, Pattern, PatternFilter};
use crate::cluster::{Cluster, Target};
use crate::error::check_with;
use crate::invocation::Context;
use crate::settings::AdminOptions;
use crate::table::{join, printable};

/// Add, remove or list ACLs.
#[derive(Debug, Args)]
#[command(group(ArgGroup::new("action").required(true)))]
#[command(group(ArgGroup::new("role").multiple(true).conflicts_with_all(["list", "operation", "deny_principal", "deny_host"])))]
pub(crate) struct Options {
    #[command(flatten)]
    admin: AdminOptions,
    /// Add ACLs
    #[arg(long, group = "action")]
    add: bool,
    /// Remove the given ACLs; without a principal, all ACLs of the resources
    #[arg(long, group = "action")]
    remove: bool,
    /// List the ACLs of the given resources, or of all
    #[arg(long, group = "action")]
    #[arg(conflicts_with_all = ["allow_principal", "allow_host", "deny_principal", "deny_host"])]
    list: bool,
    /// A topic, or * for all (repeatable)
    #[arg(long)]
    topic: Vec<String>,
    /// A consumer group, or * for all (repeatable)
    #[arg(long)]
    group: Vec<String>,
    /// The cluster
    #[arg(long)]
    cluster: bool,
    /// A transactional id, or * for all (repeatable)
    #[arg(long, value_name = "ID")]
    transactional_id: Vec<String>,
    /// A delegation token, or * for all (repeatable)
    #[arg(long, value_name = "ID")]
    delegation_token: Vec<String>,
    /// A user as a resource, for CreateTokens and DescribeTokens (repeatable)
    #[arg(long, value_name = "User:NAME")]
    user_principal: Vec<String>,
    /// How resource names are matched
    #[arg(long, value_name = "TYPE", value_enum, ignore_case = true, default_value = "literal")]
    resource_pattern_type: PatternFilter,
    /// An operation such as Read, Write or DescribeConfigs (repeatable)
    #[arg(long, value_parser = model::parse_operation, default_value = "All")]
    operation: Vec<Operation>,
    /// A principal to allow, or User:* for all (repeatable)
    #[arg(long, value_name = "User:NAME", value_parser = model::parse_principal)]
    allow_principal: Vec<String>,
    /// A principal to deny, which overrides every permission (repeatable)
    #[arg(long, value_name = "User:NAME", value_parser = model::parse_principal)]
    deny_principal: Vec<String>,
    /// An IP address or CIDR block of the allowed principals (repeatable)
    #[arg(long, value_name = "ADDRESS", default_value = "*")]
    allow_host: Vec<String>,
    /// An IP address or CIDR block of the denied principals (repeatable)
    #[arg(long, value_name = "ADDRESS", default_value = "*")]
    deny_host: Vec<String>,
    /// List only the ACLs of this principal (repeatable)
    #[arg(long, value_name = "User:NAME", value_parser = model::parse_principal)]
    #[arg(conflicts_with_all = ["add", "remove"])]
    principal: Vec<String>,
    /// Write, Describe and Create on the topics; Write and Describe on the transactional ids
    #[arg(long, group = "role", requires = "topic")]
    producer: bool,
    /// Read and Describe on the topics; Read on the groups
    #[arg(long, group = "role", requires_all = ["topic", "group"])]
    consumer: bool,
    /// With --producer, also IdempotentWrite on the cluster
    #[arg(long)]
    idempotent: bool,
    /// Remove without a prompt
    #[arg(long)]
    force: bool,
}

pub(crate) fn run(options: &Options, context: &mut Context<'_>) -> Result<()> {
    let acls = selection::acls(options)?;
    let mut cluster = Cluster::new(&options.admin.properties()?, context)?;
    let result = if options.add {
        add(&acls, &mut cluster, context.out)
    } else if options.remove {
        remove(&acls, options.force, &mut cluster, context.out)
    } else {
        list(&acls, &options.principal, &mut cluster, context.out)
    };
    if let Err(error) = &result {
        writeln!(context.out, "Error while executing ACL command: {error:#}")?;
    }
    result
}

fn add(acls: &Acls, cluster: &mut Cluster, out: &mut dyn Write) -> Result<()> {
    for (pattern, entries) in acls {
        let existing = describe(cluster, Some(pattern))?.remove(pattern).unwrap_or_default();
        for entry in entries.intersection(&existing) {
            writeln!(out, "Acl (pattern={pattern}, entry={entry}) already exists.")?;
        }
        let new: Vec<&Entry> = entries.difference(&existing).collect();
        if new.is_empty() {
            continue;
        }
        writeln!(out, "Adding ACLs for resource `{pattern}`: \n \t{}\n", join(&new, "\n\t"))?;
        let creations = new.iter().map(|entry| AclCreation {
            resource_type: pattern.resource_type.code(),
            resource_name: pattern.name.clone(),
            resource_pattern_type: pattern.pattern_type as i8,
            principal: entry.principal.clone(),
            host: entry.host.clone(),
            operation: entry.operation.code(),
            permission_type: entry.permission.code(),
            ..Default::default()
        });
        let request = CreateAclsRequest { creations: creations.collect(), ..Default::default() };
        cluster.retry(|cluster| {
            let results = cluster.send(Target::Any, request.clone())?.results;
            Ok(results.iter().try_for_each(|one| check_with(one.error_code, &one.error_message))?)
        })?;
    }
    cluster.await_propagation();
    Ok(())
}

fn remove(acls: &Acls, is_forced: bool, cluster: &mut Cluster, out: &mut dyn Write) -> Result<()> {
    let mut filters = Vec::new();
    for (pattern, entries) in acls {
        let all = DeleteAclsFilter {
            resource_type_filter: pattern.resource_type.code(),
            resource_name_filter: Some(pattern.name.clone()),
            pattern_type_filter: pattern.pattern_type as i8,
            principal_filter: None,
            host_filter: None,
            operation: ANY,
            permission_type: ANY,
            ..Default::default()
        };
        let change = match entries.is_empty() {
            true => "delete all ACLs for".to_owned(),
            false => format!("remove ACLs: \n \t{}\n from", join(entries, "\n\t")),
        };
        if !is_forced && !confirm(&format!("{change} resource filter `{pattern}`"), out)? {
            continue;
        }
        filters.extend(entries.iter().map(|entry| DeleteAclsFilter {
            principal_filter: Some(entry.principal.clone()),
            host_filter: Some(entry.host.clone()),
            operation: entry.operation.code(),
            permission_type: entry.permission.code(),
            ..all.clone()
        }));
        filters.extend(entries.is_empty().then_some(all));
    }
    if filters.is_empty() {
        return Ok(());
    }
    let request = DeleteAclsRequest { filters, ..Default::default() };
    cluster.retry(|cluster| {
        for result in cluster.send(Target::Any, request.clone())?.filter_results {
            check_with(result.error_code, &result.error_message)?;
            for acl in result.matching_acls {
                check_with(acl.error_code, &acl.error_message)?;
            }
        }
        Ok(())
    })?;
    cluster.await_propagation();
    Ok(())
}

fn confirm(change: &str, out: &mut dyn Write) -> Result<bool> {
    writeln!(out, "Are you sure you want to {change}? (y/n)")?;
    out.flush()?;
    let mut line = String::new();
    let read = io::stdin().read_line(&mut line)?;
    ensure!(read > 0, "standard input is closed; pass --force to remove ACLs without a prompt");
    Ok(line.trim().eq_ignore_ascii_case("y"))
}

fn list(
    filters: &Acls,
    principals: &[String],
    cluster: &mut Cluster,
    out: &mut dyn Write,
) -> Result<()> {
    let mut acls = if filters.is_empty() { describe(cluster, None)? } else { Acls::new() };
    for pattern in filters.keys() {
        acls.extend(describe(cluster, Some(pattern))?);
    }
    if principals.is_empty() {
        return print_acls(&acls, None, out);
    }
    for principal in principals {
        writeln!(out, "ACLs for principal `{}`", printable(principal))?;
        print_acls(&acls, Some(principal), out)?;
    }
    Ok(())
}

fn print_acls(acls: &Acls, principal: Option<&str>, out: &mut dyn Write) -> Result<()> {
    for (pattern, entries) in acls {
        let entries = entries.iter().filter(|one| principal.is_none_or(|it| one.principal == it));
        let lines = join(entries, "\n\t");
        if !lines.is_empty() {
            writeln!(out, "Current ACLs for resource `{pattern}`:\n\t{lines}\n")?;
        }
    }
    Ok(())
}

/// The ACLs of the resources that match `filter`, or of all resources.
fn describe(cluster: &mut Cluster, filter: Option<&Pattern>) -> Result<Acls> {
    let request = DescribeAclsRequest {
        resource_type_filter: filter.map_or(ANY, |pattern| pattern.resource_type.code()),
        resource_name_filter: filter.map(|pattern| pattern.name.clone()),
        pattern_type_filter: filter.map_or(ANY, |pattern| pattern.pattern_type as i8),
        principal_filter: None,
        host_filter: None,
        operation: ANY,
        permission_type: ANY,
        ..Default::default()
    };
    cluster.retry(|cluster| {
        let response = cluster.send(Target::Any, request.clone())?;
        check_with(response.error_code, &response.error_message)?;
        model::decode(&response.resources)
    })
}
