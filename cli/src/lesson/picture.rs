//! Draws the replicas of one partition as rows of text.

use scenarios::file::{Panel, printable};
use scenarios::lesson::Page;
use testkit::model::log_files::ReplicaFiles;
use testkit::model::snapshot::{Partition, Replica, State};
use testkit::model::{Driver, Record, Role, Snapshot};
use testkit::sim::Simulation;

/// The symbols, each after the element that introduces it.
const SYMBOLS: [(&str, &str); 3] = [
    ("epochs", "a:0 is record a from leader epoch 0"),
    ("high-watermark", "| is the replica's high watermark"),
    ("#", "# is an offset without a data record, such as a transaction marker"),
];
/// The elements that a picture can have, besides the brokers.
const DRAWN: [(&str, &str); 7] = [
    ("roles", "the roles"),
    ("offsets", "the offsets"),
    ("high-watermark", "the high watermark"),
    ("last-stable-offset", "the last stable offset"),
    ("isr", "the ISR"),
    ("elr", "the ELR"),
    ("epochs", "the leader epochs"),
];
/// Only the last offsets are shown, so that a row fits on a line.
const MAX_OFFSETS: i64 = 7;
const VALUE_CHARS: usize = 4;
const CELL: usize = 7;

/// The symbols that have been explained.
#[derive(Default)]
pub(super) struct Legend(Vec<&'static str>);

impl Legend {
    /// Explains the symbols that `page` is the first to show.
    pub(super) fn news(&mut self, page: &Page, picture: &str) -> Option<String> {
        if page.panel == Some(Panel::Topic) {
            return None;
        }
        let is_whole = page.shows("epochs") && page.shows("high-watermark");
        let is_shown = |element: &str| match element {
            "#" => is_whole || picture.contains('#'),
            _ => page.shows(element),
        };
        let news = SYMBOLS.into_iter().filter(|(it, _)| is_shown(it) && !self.0.contains(it));
        let (elements, texts): (Vec<_>, Vec<_>) = news.filter(|_| page.shows("legend")).unzip();
        self.0.extend(elements);
        Some(match texts.split_last()? {
            (only, []) => format!("In the pictures, {only}."),
            (last, others) => format!("In the pictures, {}, and {last}.", others.join(", ")),
        })
    }
}

/// Names the parts of `picture` that the page spotlights.
pub(super) fn spotlight(page: &Page, picture: &str) -> Option<String> {
    let name = |element: &String| match DRAWN.iter().find(|(drawn, _)| drawn == element) {
        Some((_, name)) => Some((*name).to_owned()),
        None => Some(format!("broker {element}")).filter(|it| picture.contains(&format!("{it} "))),
    };
    let names: Vec<String> = page.spotlight.iter().filter_map(name).collect();
    (!names.is_empty()).then(|| format!("Look at {}.", names.join(", ")))
}

/// What `page` shows of `topic`, or else of the first topic: partition 0, unless the page has the
/// `topic` panel. Empty if there is no topic.
pub(super) fn picture(cluster: &mut Simulation, topic: Option<&str>, page: &Page) -> String {
    let snapshot = cluster.snapshot(false);
    let named = snapshot.topics.iter().find(|it| Some(it.name.as_str()) == topic);
    let Some(topic) = named.or(snapshot.topics.first()) else { return String::new() };
    if page.panel == Some(Panel::Topic) {
        return super::topic::picture(cluster, &snapshot, (&topic.name, &topic.partitions), page);
    }
    let Some(partition) = topic.partitions.first() else { return String::new() };
    let logs: Vec<Vec<Record>> =
        partition.replicas.iter().map(|it| last_records(cluster, &topic.name, 0, it)).collect();
    let rows =
        || partition.replicas.iter().zip(&logs).filter(|(it, _)| page.shows(&it.node.to_string()));
    let end = rows().map(|(replica, log)| log_end(replica, log)).max().unwrap_or(0);
    let first = (end - MAX_OFFSETS).max(0);
    let offsets: String = (first..end).map(|offset| format!(" {offset:^CELL$}")).collect();
    let mut lines = vec![heading(&topic.name, partition, page)];
    lines.extend(page.shows("offsets").then(|| format!("{:<19}{offsets}", "offset")));
    for (replica, log) in rows() {
        let role = match role(&snapshot, replica) {
            "leader" | "follower" if !page.shows("roles") => "",
            role => role,
        };
        let high_watermark = replica.high_watermark.filter(|_| page.shows("high-watermark"));
        let mut line = format!("broker {:<2} {role:<9}", replica.node);
        for offset in first..=end {
            line.push(if high_watermark == Some(offset) { '|' } else { ' ' });
            let cell = match log.iter().find(|record| record.offset == offset) {
                Some(record) if !page.shows("epochs") => value(record),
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

/// Reads the files, which also show what a broker that is down has on its disk.
pub(super) fn last_records(
    cluster: &mut Simulation,
    topic: &str,
    index: i32,
    replica: &Replica,
) -> Vec<Record> {
    let mut read = || {
        let files = ReplicaFiles::find(&cluster.driver().files(replica.node).ok()?, topic, index);
        files.ok()??.read_last(replica.log_start.unwrap_or(0), MAX_OFFSETS as usize).ok()
    };
    read().unwrap_or_default()
}

pub(super) fn log_end(replica: &Replica, log: &[Record]) -> i64 {
    replica.log_end.or(log.last().map(|record| record.offset + 1)).unwrap_or(0)
}

fn value(record: &Record) -> String {
    cell_text(record.value.as_deref())
}

/// A key or value, shortened to fit a cell.
pub(super) fn cell_text(text: Option<&str>) -> String {
    let text = printable(text.unwrap_or("null"));
    match text.chars().count() {
        ..=VALUE_CHARS => text,
        _ => text.chars().take(VALUE_CHARS - 1).chain(['~']).collect(),
    }
}

/// The controller's view of the partition.
fn heading(topic: &str, partition: &Partition, page: &Page) -> String {
    let nodes = |ids: &[i32]| ids.iter().map(i32::to_string).collect::<Vec<_>>().join(",");
    let leader = match partition.leader {
        ..0 => "no leader".to_owned(),
        leader => format!("leader {leader}"),
    };
    let own = partition.replica(partition.leader);
    let with_open_transaction = own.filter(|it| it.last_stable_offset < it.high_watermark);
    let last_stable = with_open_transaction.and_then(|leader| leader.last_stable_offset);
    let facts = [
        ("roles", Some(leader)),
        ("epochs", Some(format!("epoch {}", partition.leader_epoch))),
        ("isr", Some(format!("ISR {{{}}}", nodes(&partition.isr)))),
        ("elr", (!partition.elr.is_empty()).then(|| format!("ELR {{{}}}", nodes(&partition.elr)))),
        ("last-stable-offset", last_stable.map(|offset| format!("last stable offset {offset}"))),
    ];
    let shown = facts.into_iter().filter(|(element, _)| page.shows(element));
    let shown: Vec<String> = shown.filter_map(|(_, fact)| fact).collect();
    format!("{topic}-0{}{}", if shown.is_empty() { "" } else { ": " }, shown.join(", "))
}

/// What the broker itself believes, which may differ from the heading.
pub(super) fn role(snapshot: &Snapshot, replica: &Replica) -> &'static str {
    match (snapshot.node(replica.node).map(|node| node.state), replica.role) {
        (Some(State::Frozen), _) => "frozen",
        (Some(State::Running), Some(Role::Leader)) => "leader",
        (Some(State::Running), Some(Role::Follower)) => "follower",
        (Some(State::Running), Some(_)) => "offline",
        (Some(State::Running), None) => "starting",
        _ => "down",
    }
}
