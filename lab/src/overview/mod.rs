//! The overview of all partitions and groups, as `lab/web/api.d.ts` declares and documents it.
//!
//! `frame::overview` collects its facts from a recording, and `journal` from a client journal. What
//! a source does not know is `None`, and a lag that depends on it is `None` too.

mod journal;

use std::cmp::Reverse;
use std::collections::BTreeMap;

use broker::core::details::MemberView;
use protocol::TopicPartition;
use serde::Serialize;

pub use self::journal::journal_overview;
use crate::frame::Tone;
use crate::text::shortened;

/// The most partitions that are listed, and the most rows of all groups together.
const MAX_PARTITIONS: usize = 5000;
const MAX_GROUP_ROWS: usize = 5000;
const MAX_MEMBERS: usize = 100;
const MAX_NAME_CHARS: usize = 100;
/// This much of a member id's end tells apart members with the same `client.id`.
const SUFFIX_CHARS: usize = 5;

#[derive(Debug, Serialize)]
pub(crate) struct Overview {
    partitions: Vec<PartitionRow>,
    groups: Option<Vec<GroupRow>>,
    notes: Vec<String>,
}

#[derive(Clone, PartialEq, Debug, Serialize)]
pub(crate) struct PartitionRow {
    pub(crate) name: String,
    pub(crate) internal: bool,
    pub(crate) leader: Option<i32>,
    pub(crate) isr: Option<Vec<i32>>,
    pub(crate) high_watermark: Option<i64>,
    pub(crate) followers: Option<Vec<FollowerLag>>,
    pub(crate) health: Option<&'static str>,
    pub(crate) tone: Tone,
}

#[derive(Clone, PartialEq, Debug, Serialize)]
pub(crate) struct FollowerLag {
    pub(crate) node: i32,
    pub(crate) lag: Option<i64>,
    pub(crate) outage: Option<&'static str>,
}

/// What a source knows about a group.
#[derive(Debug, Default)]
pub(crate) struct Group {
    pub(crate) is_share: bool,
    pub(crate) state: Option<String>,
    pub(crate) generation: Option<i32>,
    pub(crate) coordinator: Option<i32>,
    /// Whether its coordinator is unavailable, so that this is its last known state.
    pub(crate) is_stale: bool,
    pub(crate) members: Vec<MemberView>,
    pub(crate) offsets: BTreeMap<TopicPartition, i64>,
}

#[derive(Debug, Serialize)]
struct GroupRow {
    id: String,
    share: bool,
    state: Option<String>,
    tone: Tone,
    generation: Option<i32>,
    coordinator: Option<i32>,
    stale: bool,
    members: Vec<MemberRow>,
    member_count: usize,
    partitions: Vec<OffsetRow>,
    partition_count: usize,
    lag: Option<i64>,
    lag_incomplete: bool,
}

#[derive(Debug, Serialize)]
struct MemberRow {
    id: String,
    label: String,
    assignment: Option<String>,
}

#[derive(Debug, Serialize)]
struct OffsetRow {
    name: String,
    member: Option<String>,
    committed: Option<i64>,
    high_watermark: Option<i64>,
    lag: Option<i64>,
}

type Partitions = BTreeMap<TopicPartition, PartitionRow>;

impl Overview {
    pub(crate) fn new(
        partitions: Partitions,
        groups: Option<BTreeMap<String, Group>>,
        mut notes: Vec<String>,
    ) -> Self {
        let groups = groups.map(|groups| {
            let share = MAX_GROUP_ROWS / groups.len().max(1);
            let rows = groups.iter().map(|(id, group)| group.row(id, &partitions, share.max(1)));
            let mut rows: Vec<GroupRow> = rows.collect();
            rows.sort_by_key(|row| row.member_count == 0);
            rows
        });
        let mut partitions: Vec<PartitionRow> = partitions.into_values().collect();
        if partitions.len() > MAX_PARTITIONS {
            let count = partitions.len();
            notes.push(format!(
                "Only {MAX_PARTITIONS} of {count} partitions are listed, unhealthy ones first."
            ));
            partitions.sort_by_key(|row| (row.tone != Tone::Danger, row.tone != Tone::Waiting));
            partitions.truncate(MAX_PARTITIONS);
        }
        Self { partitions, groups, notes }
    }
}

impl Group {
    fn row(&self, id: &str, all: &Partitions, max_rows: usize) -> GroupRow {
        let labels = labels(&self.members);
        let mut owners: BTreeMap<TopicPartition, Option<&String>> =
            self.offsets.keys().map(|name| (name.clone(), None)).collect();
        // The partitions of a share group have no single owner and no committed offset.
        for (member, label) in self.members.iter().zip(&labels).filter(|_| !self.is_share) {
            for (topic, index) in member.assignment.iter().flatten() {
                owners.insert(TopicPartition::new(topic.as_str(), *index), Some(label));
            }
        }
        let rows = owners.into_iter().map(|(name, member)| {
            // A client commits -1 to say that it has no offset.
            let committed = self.offsets.get(&name).copied().filter(|offset| *offset >= 0);
            let high_watermark = all.get(&name).and_then(|row| row.high_watermark);
            let lag = committed.zip(high_watermark).map(|(at, end)| end.saturating_sub(at).max(0));
            let (name, member) = (name.to_string(), member.cloned());
            OffsetRow { name, member, committed, high_watermark, lag }
        });
        let mut rows: Vec<OffsetRow> = rows.collect();
        let lag = rows.iter().filter_map(|row| row.lag).reduce(i64::saturating_add);
        let (partition_count, lag_incomplete) =
            (rows.len(), rows.iter().any(|it| it.lag.is_none()));
        if rows.len() > max_rows {
            rows.sort_by_key(|row| Reverse(row.lag));
            rows.truncate(max_rows);
        }
        let members = self.members.iter().zip(&labels).map(|(member, label)| MemberRow {
            id: shortened(&member.id, 2 * MAX_NAME_CHARS),
            label: label.clone(),
            assignment: member.assignment.as_deref().map(assignment_text),
        });
        let mut members: Vec<MemberRow> = members.take(MAX_MEMBERS).collect();
        members.sort_by(|a, b| a.label.cmp(&b.label));
        GroupRow {
            id: id.to_owned(),
            share: self.is_share,
            state: self.state.clone(),
            tone: match self.state.as_deref() {
                _ if self.is_stale => Tone::Danger,
                Some("Stable") => Tone::Ok,
                Some("Empty") | None => Tone::Info,
                Some(_) => Tone::Waiting,
            },
            generation: self.generation,
            coordinator: self.coordinator,
            stale: self.is_stale,
            members,
            member_count: self.members.len(),
            partitions: rows,
            partition_count,
            lag,
            lag_incomplete,
        }
    }
}

/// Each member's `group.instance.id` or `client.id`, with the end of its id if that is ambiguous.
fn labels(members: &[MemberView]) -> Vec<String> {
    let name = |it: &MemberView| {
        shortened(it.instance_id.as_ref().unwrap_or(&it.client_id), MAX_NAME_CHARS)
    };
    let mut counts: BTreeMap<String, usize> = BTreeMap::new();
    members.iter().for_each(|member| *counts.entry(name(member)).or_default() += 1);
    let label = |member: &MemberView| {
        let (name, id) = (name(member), &member.id);
        if counts[&name] == 1 && !name.is_empty() {
            return name;
        }
        let start = id.char_indices().rev().nth(SUFFIX_CHARS - 1).map_or(0, |(at, _)| at);
        format!("{name}…{}", &id[start..])
    };
    members.iter().map(label).collect()
}

/// "orders [0–2, 5], payments [1]", or "" without partitions.
fn assignment_text(assignment: &[(String, i32)]) -> String {
    let mut sorted: Vec<&(String, i32)> = assignment.iter().collect();
    sorted.sort_unstable();
    let topics = sorted.chunk_by(|a, b| a.0 == b.0).map(|topic| {
        let ranges = topic.chunk_by(|a, b| a.1.checked_add(1) == Some(b.1)).map(|run| match run {
            [first, .., last] => format!("{}–{}", first.1, last.1),
            _ => run[0].1.to_string(),
        });
        format!("{} [{}]", topic[0].0, ranges.collect::<Vec<_>>().join(", "))
    });
    shortened(&topics.collect::<Vec<_>>().join(", "), 2 * MAX_NAME_CHARS)
}
