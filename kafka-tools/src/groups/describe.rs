//! `kafka-consumer-groups --describe`.

use std::collections::{BTreeMap, BTreeSet};
use std::io::Write;

use anyhow::Result;

use super::lookup::{Group, Member, describe_group};
use super::{GROUP, Options, PARTITION, TOPIC};
use crate::cluster::Cluster;
use crate::offsets::{self, LATEST, Partition, by_topic};
use crate::table::Column::{self, Fixed, Growing};
use crate::table::{self, join, or_dash, printable};

const CONSUMER_ID: Column = Growing("CONSUMER-ID", 15);
const HOST: Column = Growing("HOST", 15);

type Table = (Vec<Column>, Vec<Vec<String>>);

pub(super) fn run(
    options: &Options,
    cluster: &mut Cluster,
    ids: &[String],
    out: &mut dyn Write,
) -> Result<()> {
    for id in ids {
        let mut group = describe_group(cluster, id)?;
        group.members.sort_by(|one, other| one.id.cmp(&other.id));
        match group.state.as_str() {
            "Stable" => {}
            "Empty" => eprintln!("\nConsumer group '{}' has no active members.", printable(id)),
            "Dead" => eprintln!("\nConsumer group '{}' does not exist.", printable(id)),
            _ => eprintln!("\nWarning: Consumer group '{}' is rebalancing.", printable(id)),
        }
        let (columns, rows) = if options.members {
            members(&group, options.verbose)
        } else if options.state.is_some() {
            state(cluster, &group, options.verbose)?
        } else {
            lag(cluster, &group, options.verbose)?
        };
        if options.members || !rows.is_empty() {
            writeln!(out)?;
            table::print(out, &columns, &rows)?;
        }
    }
    Ok(())
}

fn lag(cluster: &mut Cluster, group: &Group, verbose: bool) -> Result<Table> {
    let committed = offsets::committed(cluster, &group.id, false)?;
    let mut owners: BTreeMap<&Partition, Option<&Member>> =
        committed.keys().map(|partition| (partition, None)).collect();
    for member in &group.members {
        owners.extend(member.assignment.iter().map(|partition| (partition, Some(member))));
    }
    let partitions: Vec<Partition> = owners.keys().map(|partition| (*partition).clone()).collect();
    let ends = offsets::list(cluster, &partitions, LATEST, 0)?;
    let mut rows = Vec::new();
    for (partition, owner) in owners {
        let position = committed.get(partition);
        let (offset, end) = (position.map(|at| at.offset), ends.get(partition));
        let mut row = vec![group.id.clone(), partition.0.clone(), partition.1.to_string()];
        let epoch = position.map(|at| at.leader_epoch).filter(|epoch| *epoch >= 0);
        row.extend(verbose.then(|| or_dash(epoch)));
        row.extend([
            or_dash(offset),
            or_dash(end),
            or_dash(end.zip(offset).map(|(end, offset)| end - offset)),
            or_dash(owner.map(|member| &member.id)),
            or_dash(owner.map(|member| &member.host)),
            or_dash(owner.map(|member| &member.client_id)),
        ]);
        rows.push(row);
    }
    let mut columns = vec![GROUP, TOPIC, PARTITION];
    columns.extend(verbose.then_some(Fixed("LEADER-EPOCH", 15)));
    columns.extend(["CURRENT-OFFSET", "LOG-END-OFFSET", "LAG"].map(|name| Fixed(name, 15)));
    columns.extend([CONSUMER_ID, HOST, Fixed("CLIENT-ID", 0)]);
    Ok((columns, rows))
}

fn members(group: &Group, verbose: bool) -> Table {
    let has_static = group.members.iter().any(|member| member.instance_id.is_some());
    let mut columns = vec![GROUP, CONSUMER_ID];
    columns.extend(has_static.then_some(Growing("GROUP-INSTANCE-ID", 17)));
    columns.extend([HOST, Growing("CLIENT-ID", 15), Fixed("#PARTITIONS", 15)]);
    if verbose {
        columns.extend([Fixed("CURRENT-EPOCH", 15), Growing("CURRENT-ASSIGNMENT", 20)]);
        columns.extend([Fixed("TARGET-EPOCH", 15), Growing("TARGET-ASSIGNMENT", 20)]);
    } else {
        // Kafka ends these lines with a space.
        columns.push(Fixed("", 0));
    }
    let rows = group.members.iter().map(|member| {
        let mut row = vec![group.id.clone(), member.id.clone()];
        row.extend(has_static.then(|| member.instance_id.clone().unwrap_or_default()));
        row.extend([member.host.clone(), member.client_id.clone()]);
        row.push(member.assignment.len().to_string());
        if verbose {
            row.extend([or_dash(member.epoch), assignment(&member.assignment)]);
            row.extend([or_dash(group.target_epoch), assignment(&member.target)]);
        } else {
            row.push(String::new());
        }
        row
    });
    (columns, rows.collect())
}

/// Formats partitions as `a:0,1;b:0`.
fn assignment(partitions: &BTreeSet<Partition>) -> String {
    let topics = by_topic(partitions).into_iter();
    or_dash(Some(join(
        topics.map(|(topic, indexes)| format!("{topic}:{}", join(indexes, ","))),
        ";",
    )))
}

fn state(cluster: &mut Cluster, group: &Group, verbose: bool) -> Result<Table> {
    let (id, address) = cluster.retry(|cluster| cluster.coordinator(&group.id))?;
    let mut columns = vec![GROUP, Growing("COORDINATOR (ID)", 25)];
    columns.extend([Fixed("ASSIGNMENT-STRATEGY", 20), Fixed("STATE", 20)]);
    let mut row = vec![group.id.clone(), format!("{address}  ({id})")];
    row.extend([or_dash(Some(&group.assignor)), group.state.clone()]);
    if verbose {
        columns.extend([Fixed("GROUP-EPOCH", 15), Fixed("TARGET-ASSIGNMENT-EPOCH", 25)]);
        row.extend([or_dash(group.epoch), or_dash(group.target_epoch)]);
    }
    columns.push(Fixed("#MEMBERS", 0));
    row.push(group.members.len().to_string());
    Ok((columns, vec![row]))
}
