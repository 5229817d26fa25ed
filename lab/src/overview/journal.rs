//! Derives an overview from a client journal, which has only what brokers reported to clients.

use std::collections::BTreeMap;

use broker::core::details::MemberView;
use protocol::TopicPartition;
use testkit::model::journal::{Applied, Entry, Partition, Request};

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
    let mut reader = Reader::default();
    for entry in entries {
        let Some(request) = entry.request() else { continue };
        match request.api.as_str() {
            // A share request names its group, but goes to a leader.
            "Produce" | "Fetch" | "ShareFetch" | "ShareAcknowledge" => {
                reader.on_records(entry, request)
            }
            "InitProducerId" | "EndTxn" => reader.on_transaction_end(request),
            _ => reader.on_group_request(entry, request),
        }
    }
    let has_share_group =
        entries.iter().filter_map(Entry::request).any(|it| it.session_epoch.is_some());
    let notes = [NOTE].into_iter().chain(has_share_group.then_some(SHARE_NOTE)).map(str::to_owned);
    let overview = Overview::new(reader.partitions, Some(reader.groups), notes.collect());
    serde_json::json!(overview)
}

#[derive(Default)]
struct Reader<'a> {
    partitions: Partitions,
    groups: BTreeMap<String, Group>,
    /// The offset commits of each open transaction, with their groups.
    pending: BTreeMap<&'a str, Vec<(&'a str, &'a Partition)>>,
}

fn name_of(partition: &Partition) -> TopicPartition {
    TopicPartition::new(partition.topic.as_str(), partition.partition)
}

impl<'a> Reader<'a> {
    fn on_records(&mut self, entry: &Entry, request: &Request) {
        for partition in request.partitions.iter().filter(|it| request.acknowledged(it)) {
            let name = name_of(partition);
            let row = self.partitions.entry(name.clone()).or_insert_with(|| PartitionRow {
                name: name.to_string(),
                internal: name.topic.starts_with("__"),
                leader: None,
                isr: None,
                high_watermark: None,
                followers: None,
                health: None,
                tone: Tone::Info,
            });
            row.leader = entry.node;
            // An acknowledgement with acks=all means that the high watermark has passed the batch.
            let committed = partition.end_offset.filter(|_| request.acks == Some(-1));
            let fetched = partition.high_watermark.filter(|offset| *offset >= 0);
            row.high_watermark = fetched.or(row.high_watermark.max(committed));
        }
    }

    /// A new producer aborts the open transaction of its predecessor.
    fn on_transaction_end(&mut self, request: &'a Request) {
        let id = request.transactional_id.as_deref().filter(|_| request.applied == Applied::Yes);
        let offsets = id.and_then(|id| self.pending.remove(id));
        for (group, partition) in
            offsets.filter(|_| request.commit == Some(true)).into_iter().flatten()
        {
            let group = self.groups.entry(group.to_owned()).or_default();
            group.offsets.extend(partition.offset.map(|offset| (name_of(partition), offset)));
        }
    }

    fn on_group_request(&mut self, entry: &Entry, request: &'a Request) {
        let Some(id) = request.group.as_deref() else { return };
        let stored = request.partitions.iter().filter(|partition| partition.applied);
        let offset_of = |it: &Partition| Some((name_of(it), it.offset.filter(|at| *at >= 0)?));
        let group = self.groups.entry(id.to_owned()).or_default();
        let member = request.member.as_deref().unwrap_or_default();
        match request.api.as_str() {
            "OffsetCommit" => group.offsets.extend(stored.filter_map(offset_of)),
            "TxnOffsetCommit" => {
                let transaction = request.transactional_id.as_deref().unwrap_or_default();
                self.pending.entry(transaction).or_default().extend(stored.map(|it| (id, it)));
            }
            "OffsetFetch" => {
                let returned = request.partitions.iter().filter(|it| request.acknowledged(it));
                group.offsets.extend(returned.filter_map(offset_of));
            }
            _ if request.errors.iter().any(|error| error == "UNKNOWN_MEMBER_ID") => {
                group.members.retain(|known| known.id != member);
            }
            _ if !request.succeeded() => {}
            _ if request.is_leave() => group.members.retain(|known| known.id != member),
            "JoinGroup" | "SyncGroup" | "ConsumerGroupHeartbeat" | "ShareGroupHeartbeat" => {
                on_member(group, entry, request)
            }
            _ => {}
        }
        // AddOffsetsToTxn names the group, but goes to the coordinator of the transaction.
        if request.succeeded() && request.api != "AddOffsetsToTxn" {
            group.coordinator = entry.node;
        }
    }
}

fn on_member(group: &mut Group, entry: &Entry, request: &Request) {
    // Every member of a classic group joins each generation.
    if request.api == "JoinGroup" && request.generation != group.generation {
        group.members.clear();
        group.generation = request.generation;
    }
    group.generation = group.generation.max(request.generation);
    group.is_share = request.api == "ShareGroupHeartbeat";
    let id = request.member.clone().unwrap_or_default();
    let position = group.members.iter().position(|known| known.id == id);
    let mut member = position.map_or_else(MemberView::default, |at| group.members.remove(at));
    (member.id, member.client_id) = (id, entry.client_id.clone().unwrap_or_default());
    if let Some(topics) = &request.assignment {
        let owned =
            topics.iter().flat_map(|it| it.partitions.iter().map(|at| (it.topic.clone(), *at)));
        let owned: Vec<(String, i32)> = owned.collect();
        // A member that still has one of these partitions was removed without noticing.
        // The members of a share group have partitions in common.
        if request.api != "ShareGroupHeartbeat" {
            group.members.retain(|it| it.assignment.iter().flatten().all(|it| !owned.contains(it)));
        }
        member.assignment = Some(owned);
    }
    group.members.push(member);
}
