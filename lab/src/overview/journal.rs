//! Derives an overview from a client journal, which has only what brokers reported to clients.

use broker::core::details::MemberView;
use protocol::{ApiKey, TopicPartition};
use testkit::model::internal::{self, Call, ClientHistory};
use testkit::model::journal::Entry;

use super::{Group, Overview, PartitionRow, Partitions};
use crate::frame::Tone;

const NOTE: &str = "This is what clients last saw. The client journal has no ISRs, follower lag or \
    group states, and lists a member until it leaves or is replaced.";
const SHARE_NOTE: &str = "A share group commits no offsets, and a partition can have more members \
    than the one that is shown.";

/// Returns the `Overview` of `lab/web/api.d.ts` at the end of a client journal.
///
/// ```
/// let overview = lab::journal_overview(&[]);
/// assert_eq!(overview["partitions"], serde_json::json!([]));
/// ```
pub fn journal_overview(entries: &[Entry]) -> serde_json::Value {
    let (mut history, mut partitions) = (ClientHistory::default(), Partitions::default());
    for call in entries.iter().filter_map(Call::of) {
        history.add(call.position, call.entry);
        if call.is_fetch() || matches!(call.api, ApiKey::Produce | ApiKey::ShareAcknowledge) {
            on_records(&mut partitions, call);
        }
    }
    let has_share_group = history.groups().values().any(|it| it.is_share);
    let notes = [NOTE].into_iter().chain(has_share_group.then_some(SHARE_NOTE)).map(str::to_owned);
    let groups = history.groups().iter().map(|(id, it)| (id.clone(), group(it.clone()))).collect();
    serde_json::json!(Overview::new(partitions, Some(groups), notes.collect()))
}

fn on_records(partitions: &mut Partitions, call: Call<'_>) {
    for partition in call.partitions.iter().filter(|it| call.acknowledged(it)) {
        let name = TopicPartition::new(partition.topic.as_str(), partition.partition);
        let row = partitions.entry(name.clone()).or_insert_with(|| PartitionRow {
            name: name.to_string(),
            internal: name.topic.starts_with("__"),
            leader: None,
            isr: None,
            high_watermark: None,
            followers: None,
            health: None,
            tone: Tone::Info,
        });
        row.leader = call.entry.node;
        // An acknowledgement with acks=all means that the high watermark has passed the batch.
        let committed = partition.end_offset.filter(|_| call.acks == Some(-1));
        let fetched = partition.high_watermark.filter(|offset| *offset >= 0);
        row.high_watermark = fetched.or(row.high_watermark.max(committed));
    }
}

fn group(group: internal::Group) -> Group {
    let internal::Group { is_share, generation, coordinator, offsets, members, .. } = group;
    let members = members.into_iter().filter(|(_, it)| it.is_current).map(|(id, it)| {
        let mut member = MemberView::default();
        (member.id, member.client_id, member.assignment) = (id, it.client_id, it.assignment);
        member
    });
    let offsets =
        offsets.into_iter().map(|((topic, index), at)| (TopicPartition::new(topic, index), at));
    let (members, offsets) = (members.collect(), offsets.collect());
    Group { is_share, generation, coordinator, members, offsets, ..Group::default() }
}
