//! Draws the replicas of one partition as rows of text.

use scenarios::file::printable;
use testkit::model::log_files::ReplicaFiles;
use testkit::model::snapshot::{Partition, Replica, State};
use testkit::model::{Driver, Record, Role, Snapshot};
use testkit::sim::Simulation;

pub(super) const LEGEND: &str = "In the pictures, a:0 is record a from leader epoch 0, | is the \
    replica's high watermark, and # is an offset without a data record, such as a transaction marker.";
/// Only the last offsets are shown, so that a row fits on a line.
const MAX_OFFSETS: i64 = 7;
const VALUE_CHARS: usize = 4;
const CELL: usize = 7;

/// Partition 0 of `topic`, or else of the first topic. Empty if there is none.
pub(super) fn picture(cluster: &mut Simulation, topic: Option<&str>) -> String {
    let snapshot = cluster.snapshot(false);
    let named = snapshot.topics.iter().find(|it| Some(it.name.as_str()) == topic);
    let Some(topic) = named.or(snapshot.topics.first()) else { return String::new() };
    let Some(partition) = topic.partitions.first() else { return String::new() };
    // The files also show what a broker that is down has on its disk.
    let mut read = |replica: &Replica| {
        let files = ReplicaFiles::find(&cluster.driver().files(replica.node).ok()?, &topic.name, 0);
        files.ok()??.read_last(replica.log_start.unwrap_or(0), MAX_OFFSETS as usize).ok()
    };
    let logs: Vec<Vec<Record>> =
        partition.replicas.iter().map(|replica| read(replica).unwrap_or_default()).collect();
    let rows = || partition.replicas.iter().zip(&logs);
    let end = rows().map(|(replica, log)| log_end(replica, log)).max().unwrap_or(0);
    let first = (end - MAX_OFFSETS).max(0);
    let offsets: String = (first..end).map(|offset| format!(" {offset:^CELL$}")).collect();
    let mut lines = vec![heading(&topic.name, partition), format!("{:<19}{offsets}", "offset")];
    for (replica, log) in rows() {
        let mut line = format!("broker {:<2} {:<9}", replica.node, role(&snapshot, replica));
        for offset in first..=end {
            line.push(if replica.high_watermark == Some(offset) { '|' } else { ' ' });
            let cell = match log.iter().find(|record| record.offset == offset) {
                Some(record) => format!("{}:{}", value(record), record.leader_epoch),
                None if offset < log_end(replica, log) => "#".to_owned(),
                None => String::new(),
            };
            line += &format!("{cell:^CELL$}");
        }
        lines.push(line);
    }
    lines.iter().map(|line| format!("  {}\n", line.trim_end())).collect()
}

fn log_end(replica: &Replica, log: &[Record]) -> i64 {
    replica.log_end.or(log.last().map(|record| record.offset + 1)).unwrap_or(0)
}

fn value(record: &Record) -> String {
    let text = printable(record.value.as_deref().unwrap_or("null"));
    match text.chars().count() {
        ..=VALUE_CHARS => text,
        _ => text.chars().take(VALUE_CHARS - 1).chain(['~']).collect(),
    }
}

/// The controller's view of the partition.
fn heading(topic: &str, partition: &Partition) -> String {
    let nodes = |ids: &[i32]| ids.iter().map(i32::to_string).collect::<Vec<_>>().join(",");
    let leader = match partition.leader {
        ..0 => "no leader".to_owned(),
        leader => format!("leader {leader}"),
    };
    let (epoch, isr) = (partition.leader_epoch, nodes(&partition.isr));
    let mut text = format!("{topic}-0: {leader}, epoch {epoch}, ISR {{{isr}}}");
    if !partition.elr.is_empty() {
        text += &format!(", ELR {{{}}}", nodes(&partition.elr));
    }
    let leader = partition.replica(partition.leader);
    let with_open_transaction = leader.filter(|it| it.last_stable_offset < it.high_watermark);
    if let Some(offset) = with_open_transaction.and_then(|leader| leader.last_stable_offset) {
        text += &format!(", last stable offset {offset}");
    }
    text
}

/// What the broker itself believes, which may differ from the heading.
fn role(snapshot: &Snapshot, replica: &Replica) -> &'static str {
    match (snapshot.node(replica.node).map(|node| node.state), replica.role) {
        (Some(State::Frozen), _) => "frozen",
        (Some(State::Running), Some(Role::Leader)) => "leader",
        (Some(State::Running), Some(Role::Follower)) => "follower",
        (Some(State::Running), Some(_)) => "offline",
        (Some(State::Running), None) => "starting",
        _ => "down",
    }
}
