//! `kafka-consumer-groups`: lists, describes and deletes consumer groups, and changes their offsets.

mod delete;
mod describe;
mod lookup;
mod reset;

use std::io::Write;
use std::time::Duration;

use anyhow::{Context as _, Result, bail, ensure};
use clap::{ArgGroup, Args};
use protocol::messages::list_groups_response::ListedGroup;

pub(crate) use self::lookup::list_groups;
use crate::cluster::Cluster;
use crate::error::{Tolerated, is_broken_pipe};
use crate::invocation::Context;
use crate::settings::AdminOptions;
use crate::table::{self, Column, printable};

const STATES: [&str; 7] = [
    "PreparingRebalance",
    "CompletingRebalance",
    "Assigning",
    "Reconciling",
    "Stable",
    "Empty",
    "Dead",
];
const TYPES: [&str; 2] = ["Classic", "Consumer"];

const GROUP: Column = Column::Growing("GROUP", 15);
const TOPIC: Column = Column::Growing("TOPIC", 15);
const PARTITION: Column = Column::Fixed("PARTITION", 10);

/// List, describe or delete consumer groups, or change their offsets (kafka-consumer-groups).
#[derive(Debug, Args)]
#[command(group(ArgGroup::new("action").required(true)))]
#[command(group(ArgGroup::new("selection").conflicts_with("list")))]
#[command(group(ArgGroup::new("view")))]
pub(crate) struct Options {
    #[command(flatten)]
    admin: AdminOptions,
    /// List consumer groups
    #[arg(long, group = "action")]
    list: bool,
    /// Show offsets and lag, members or state
    #[arg(long, group = "action", requires = "selection")]
    describe: bool,
    /// Delete groups that have no members
    #[arg(long, group = "action", requires = "selection")]
    delete: bool,
    /// Set the offsets of groups that have no members
    #[arg(long, group = "action", requires_all = ["selection", "scenario"])]
    reset_offsets: bool,
    /// Delete a group's offsets for topics
    #[arg(long, group = "action", requires_all = ["group", "topic"])]
    delete_offsets: bool,
    /// The group (repeatable)
    #[arg(long, value_name = "ID", group = "selection")]
    group: Vec<String>,
    /// Select all consumer groups
    #[arg(long, group = "selection")]
    all_groups: bool,
    /// A topic, or some of its partitions (repeatable)
    #[arg(long, value_name = "TOPIC[:0,1]", conflicts_with_all = ["list", "describe", "delete"])]
    topic: Vec<String>,
    /// Describe offsets and lag (the default)
    #[arg(long, group = "view")]
    offsets: bool,
    /// Describe members
    #[arg(long, group = "view")]
    members: bool,
    /// Describe the state; with --list, show it and optionally filter by it
    #[arg(long, value_name = "STATES", group = "view", num_args = 0..=1, default_missing_value = "")]
    state: Option<String>,
    /// With --list, show the group type and optionally filter by it
    #[arg(long = "type", value_name = "TYPES", num_args = 0..=1, default_missing_value = "")]
    types: Option<String>,
    /// Also show epochs and assignments
    #[arg(long)]
    verbose: bool,
    /// Time limit of each operation
    #[arg(long, value_name = "MS")]
    timeout: Option<u32>,
    #[command(flatten)]
    reset: reset::ResetOptions,
}

pub(crate) fn run(options: &Options, context: &mut Context<'_>) -> Result<()> {
    let states = filter("--state", &options.state, &STATES)?;
    let types = filter("--type", &options.types, &TYPES)?;
    ensure!(options.list || states.is_empty(), "--state takes a value only with --list");
    ensure!(options.group.len() < 2 || !options.delete_offsets, "--delete-offsets takes one group");
    let plan = options.reset_offsets.then(|| reset::Plan::new(options)).transpose()?;
    let mut cluster = Cluster::new(&options.admin.properties()?, context)?;
    if let Some(ms) = options.timeout {
        cluster.timeout = Duration::from_millis(ms.into());
    }
    let (cluster, out) = (&mut cluster, &mut *context.out);
    let result = selected_groups(options, cluster).and_then(|groups| match &plan {
        Some(plan) => plan.apply(cluster, &groups, out),
        None if options.list => list(options, cluster, &states, &types, out),
        None if options.describe => describe::run(options, cluster, &groups, out),
        None if options.delete => delete::groups(cluster, &groups, out),
        None => delete::offsets(cluster, &groups[0], &options.topic, out),
    });
    match result {
        Err(error) if !error.is::<Tolerated>() && !is_broken_pipe(&error) => {
            let cause = printable(&format!("{error:#}"));
            writeln!(out, "\nError: Executing consumer group command failed due to {cause}")?;
            Err(Tolerated(error).into())
        }
        result => result,
    }
}

fn selected_groups(options: &Options, cluster: &mut Cluster) -> Result<Vec<String>> {
    let mut groups = options.group.clone();
    if options.all_groups {
        groups.extend(consumer_groups(cluster)?.into_iter().map(|group| group.group_id));
    }
    groups.sort();
    groups.dedup();
    Ok(groups)
}

/// Leaves out groups of other protocols, such as those of Kafka Connect workers.
fn consumer_groups(cluster: &mut Cluster) -> Result<Vec<ListedGroup>> {
    let mut groups = list_groups(cluster)?;
    groups.retain(|group| matches!(group.protocol_type.as_str(), "" | "consumer"));
    Ok(groups)
}

/// Parses a comma-separated list of `known` names, ignoring case.
fn filter(flag: &str, list: &Option<String>, known: &[&'static str]) -> Result<Vec<&'static str>> {
    let words = list.iter().flat_map(|list| list.split(',')).filter(|word| !word.is_empty());
    let find = |word: &str| {
        let found = canonical(word.trim(), known);
        found.with_context(|| format!("{flag} {word}: expected {}", known.join(", ")))
    };
    words.map(find).collect()
}

fn canonical(name: &str, known: &[&'static str]) -> Option<&'static str> {
    known.iter().copied().find(|one| one.eq_ignore_ascii_case(name))
}

fn list(
    options: &Options,
    cluster: &mut Cluster,
    states: &[&str],
    types: &[&str],
    out: &mut dyn Write,
) -> Result<()> {
    let mut rows = Vec::new();
    for group in consumer_groups(cluster)? {
        let state = canonical(&group.group_state, &STATES).unwrap_or("Unknown");
        let kind = canonical(&group.group_type, &TYPES).unwrap_or("Unknown");
        if (states.is_empty() || states.contains(&state))
            && (types.is_empty() || types.contains(&kind))
        {
            let mut row = vec![group.group_id];
            row.extend(options.types.as_ref().map(|_| kind.to_owned()));
            row.extend(options.state.as_ref().map(|_| state.to_owned()));
            rows.push(row);
        }
    }
    if options.state.is_none() && options.types.is_none() {
        return Ok(rows.iter().try_for_each(|row| writeln!(out, "{}", printable(&row[0])))?);
    }
    let width = rows.iter().map(|row| row[0].chars().count()).fold(15, usize::max) + 10;
    let mut columns = vec![Column::Fixed("GROUP", width)];
    columns.extend(options.types.as_ref().map(|_| Column::Fixed("TYPE", 20)));
    columns.extend(options.state.as_ref().map(|_| Column::Fixed("STATE", 20)));
    Ok(table::print(out, &columns, &rows)?)
}

/// Parses `TOPIC` or `TOPIC:0,1`.
fn topic_selection(text: &str) -> Result<(&str, Option<Vec<i32>>)> {
    let Some((topic, list)) = text.split_once(':') else { return Ok((text, None)) };
    match list.split(',').map(|index| index.trim().parse().ok()).collect() {
        Some(indexes) => Ok((topic, Some(indexes))),
        None => bail!("--topic {text}: expected partition numbers after the colon"),
    }
}
