//! Draws a whole topic as text: each partition's last records, brokers and readers.

use std::collections::BTreeMap;

use broker::core::details::{GroupView, MemberView};
use lab::internal::{MAX_PARTITIONS, MAX_RECORDS};
use scenarios::file::printable;
use scenarios::lesson::Page;
use testkit::model::Snapshot;
use testkit::model::snapshot::{Partition, Replica};
use testkit::sim::Simulation;

use super::picture::{cell_text, last_records, log_end, role};

/// What `page` shows of the topic `name`.
pub(super) fn picture(
    cluster: &mut Simulation,
    snapshot: &Snapshot,
    (name, partitions): (&str, &[Partition]),
    page: &Page,
) -> String {
    let groups = if page.shows("consumer") { groups(cluster, name) } else { Vec::new() };
    let mut lines = vec![format!("topic {name}")];
    for partition in partitions.iter().take(MAX_PARTITIONS) {
        let index = partition.partition;
        lines.push(format!("partition {index}  {}", records(cluster, name, partition, page)));
        let brokers = partition.replicas.iter().filter(|it| page.shows(&it.node.to_string()));
        let facts = brokers.map(|replica| {
            let copy = (partition.replicas.len() > 1).then(|| copy(cluster, name, index, replica));
            broker(snapshot, partition, replica, page) + &copy.unwrap_or_default()
        });
        let readers = groups.iter().map(|group| reader(group, name, index));
        lines.extend(facts.chain(readers).map(|fact| format!("{:13}{fact}", "")));
    }
    if partitions.len() > MAX_PARTITIONS {
        lines.push(format!("Only {MAX_PARTITIONS} of {} partitions are shown.", partitions.len()));
    }
    for group in &groups {
        let idle = group.members.iter().filter(|it| it.assignment == Some(Vec::new()));
        lines.extend(idle.map(|it| format!("group {}: {} has no partition", group.id, label(it))));
    }
    lines.iter().map(|line| format!("  {}\n", printable(line))).collect()
}

/// The consumer groups that read `topic`, according to their latest coordinators.
fn groups(cluster: &Simulation, topic: &str) -> Vec<GroupView> {
    let views = lab::internal::coordinators(cluster).into_values();
    let mut shards = Vec::from_iter(views.flat_map(|view| view.shards));
    shards.sort_by_key(|shard| shard.leader_epoch);
    let groups = shards.into_iter().flat_map(|shard| shard.groups);
    let latest: BTreeMap<_, _> = groups.map(|group| (group.id.clone(), group)).collect();
    let reads = |group: &GroupView| {
        let mut assigned = group.members.iter().flat_map(|it| it.assignment.iter().flatten());
        !group.is_share && (group.offsets.contains_key(topic) || assigned.any(|it| it.0 == topic))
    };
    latest.into_values().filter(reads).collect()
}

/// The end of the leader's log, or of the longest one if there is no leader.
fn records(cluster: &mut Simulation, topic: &str, partition: &Partition, page: &Page) -> String {
    let logs = partition.replicas.iter();
    let logs = logs.map(|it| (it, last_records(cluster, topic, partition.partition, it)));
    let chosen = logs.max_by_key(|(it, log)| (it.node == partition.leader, log_end(it, log)));
    let Some((replica, log)) = chosen.filter(|(_, log)| !log.is_empty()) else {
        return "(empty)".to_owned();
    };
    let (older, last) = log.split_at(log.len().saturating_sub(MAX_RECORDS));
    let high_watermark = replica.high_watermark.filter(|_| page.shows("high-watermark"));
    let cells = last.iter().map(|record| {
        let offset = page.shows("offsets").then(|| format!("{}: ", record.offset));
        let key = record.key.as_deref().map(|key| format!("{}=", cell_text(Some(key))));
        let (offset, key) = (offset.unwrap_or_default(), key.unwrap_or_default());
        let is_uncommitted = high_watermark.is_some_and(|end| record.offset >= end);
        let remark = if is_uncommitted { ", uncommitted" } else { "" };
        format!("[{offset}{key}{}{remark}]", cell_text(record.value.as_deref()))
    });
    Vec::from_iter(older.last().map(|_| "...".to_owned()).into_iter().chain(cells)).join(" ")
}

/// The values at the end of a replica's own log.
fn copy(cluster: &mut Simulation, topic: &str, index: i32, replica: &Replica) -> String {
    let log = last_records(cluster, topic, index, replica);
    let last = &log[log.len().saturating_sub(MAX_RECORDS)..];
    format!(
        ": [{}]",
        Vec::from_iter(last.iter().map(|record| cell_text(record.value.as_deref()))).join(" ")
    )
}

fn broker(snapshot: &Snapshot, partition: &Partition, replica: &Replica, page: &Page) -> String {
    let elected = if replica.node == partition.leader { " leader" } else { " follower" };
    let outage = Some(role(snapshot, replica)).filter(|it| !["leader", "follower"].contains(it));
    let lagging = page.shows("isr") && !partition.isr.contains(&replica.node);
    let remark = outage.or(lagging.then_some("not in ISR")).map(|it| format!(" ({it})"));
    let elected = if page.shows("roles") { elected } else { "" };
    format!("broker {}{elected}{}", replica.node, remark.unwrap_or_default())
}

fn reader(group: &GroupView, topic: &str, index: i32) -> String {
    let partition = (topic.to_owned(), index);
    let owns = |it: &&MemberView| it.assignment.iter().flatten().any(|own| *own == partition);
    let member = group.members.iter().find(owns).map_or("no member".to_owned(), label);
    let committed = group.offsets.get(topic).and_then(|offsets| offsets.get(&index));
    let committed = committed.map(|offset| format!(", committed offset {offset}"));
    format!("group {}: {member}{}", group.id, committed.unwrap_or_default())
}

fn label(member: &MemberView) -> String {
    format!("consumer {}", member.client_id)
}
