//! Feeds the clients' timelines: from the client journal, or without one from trace events.

use std::collections::{BTreeMap, BTreeSet};

use protocol::TopicPartition;
use replication::trace::{Event, RequestInfo};
use testkit::model::internal::{LeaderState, PartitionId, set_leaders};
use testkit::model::journal::timeline::{self, Role, Timelines};
use testkit::model::journal::{Applied, Cursor, Delivery, Entry, Journal, Partition, Request};
use testkit::model::snapshot::State;

use super::Recording;
use super::events::offset;
use super::messages::Client;
use super::partition::{MAX_MEMBERS, PartitionHistory};
use crate::text::error_name;

const MAX_UNRECEIVED: usize = 1000;

/// What the clients experienced.
#[derive(Debug, Default)]
pub(crate) struct Clients {
    pub(crate) timelines: Timelines,
    journal: Option<Journal>,
    cursor: Cursor,
    /// Whether there has been a journal. Otherwise the timelines come from trace events.
    pub(crate) has_journal: bool,
    /// Whether any trace event has reported a response. Old traces have none.
    pub(crate) has_responses: bool,
    /// When the journal was first off, and when it last came back, if it did.
    pub(crate) pause: Option<(u64, Option<u64>)>,
    /// The nodes that are known not to run.
    outages: BTreeMap<i32, State>,
    has_had_outage: bool,
    /// The broker, partition and offset of writes whose client had left before the response.
    unreceived: BTreeSet<(i32, TopicPartition, i64)>,
}

impl Clients {
    /// The number of journal entries that the timelines lack.
    pub(crate) fn missed(&self) -> u64 {
        self.cursor.missed()
    }

    /// What the timelines say about a client on the board.
    pub(crate) fn status(&self, client: &Client, at_us: u64) -> Option<timeline::Status> {
        let role = if client.is_consumer { Role::Consumer } else { Role::Producer };
        self.timelines.status(&client.name, role, at_us).filter(|_| !self.is_paused(at_us))
    }

    /// Drops an exited client from a partition that has no room for a new one.
    pub(super) fn make_room(&self, partition: &mut PartitionHistory, new: &Client, at_us: u64) {
        let known = &mut partition.clients;
        if known.len() < MAX_MEMBERS || known.contains_key(new) {
            return;
        }
        let exited = known.iter().filter(|(client, _)| {
            self.status(client, at_us).is_some_and(|it| it.state == timeline::State::Exited)
        });
        if let Some((oldest, _)) = exited.min_by_key(|(_, history)| history.last_change_us()) {
            known.remove(&oldest.clone());
        }
    }

    /// Whether the journal may have been off at `at_us`.
    pub(crate) fn is_paused(&self, at_us: u64) -> bool {
        self.pause.is_some_and(|(from, until)| (from..until.unwrap_or(u64::MAX)).contains(&at_us))
    }

    /// Whether only events can show that a high watermark has begun or ceased to stall a consumer.
    pub(super) fn may_be_held(&self) -> bool {
        !self.has_journal && self.has_had_outage
    }

    fn note_unreceived(&mut self, entry: &Entry) {
        let is_unreceived =
            |it: &&Request| it.api == "Produce" && it.delivery == Delivery::ClientGone;
        for batch in entry.request().filter(is_unreceived).iter().flat_map(|it| &it.partitions) {
            let name = TopicPartition::new(batch.topic.as_str(), batch.partition);
            self.unreceived.extend(entry.node.zip(batch.offset).map(|(node, at)| (node, name, at)));
            if self.unreceived.len() > MAX_UNRECEIVED {
                self.unreceived.pop_first();
            }
        }
    }

    /// Whether an event is a response that its client did not receive, which a trace does not show.
    pub(super) fn take_unreceived(&mut self, node: i32, event: &Event) -> bool {
        let Event::ProduceAnswered { partition, base_offset, .. } = event else { return false };
        self.unreceived.remove(&(node, partition.clone(), base_offset.get()))
    }

    /// Adds the client's request that an event reports, unless the journal has it.
    pub(super) fn on_event(
        &mut self,
        at_us: u64,
        node: i32,
        event: &Event,
        info: Option<&RequestInfo>,
    ) {
        self.has_responses |= event.is_request();
        if !self.has_journal
            && let Some(request) = request_of(event, info)
        {
            let client_id = info.and_then(|info| info.client_id.clone());
            self.timelines.add(&Entry::of_request(at_us, node, client_id, request));
        }
    }
}

impl Recording {
    /// Takes the clients' timelines from `journal`, which runs on the recording's clock.
    pub(crate) fn follow_journal(&mut self, journal: Journal) {
        let clients = &mut self.clients;
        if self.sees_messages {
            clients.timelines = Timelines::scripted();
        }
        if let Some((_, until_us)) = &mut clients.pause {
            *until_us = Some(journal.started().as_micros() as u64);
        }
        (clients.journal, clients.has_journal) = (Some(journal), true);
    }

    /// Records that the journal is off from now on.
    #[cfg(feature = "host")]
    pub(crate) fn pause_journal(&mut self) {
        let clients = &mut self.clients;
        clients.timelines.add_gap(self.end_us);
        let from_us = clients.pause.map_or(self.end_us, |(from_us, _)| from_us);
        (clients.journal, clients.pause) = (None, Some((from_us, None)));
    }

    /// Adds the journal's new entries to the timelines, and returns them.
    pub(crate) fn read_journal(&mut self) -> Vec<Entry> {
        let clients = &mut self.clients;
        let Some(journal) = &clients.journal else { return Vec::new() };
        let origin_us = journal.started().as_micros() as u64;
        let mut page = clients.cursor.advance(journal);
        page.entries.iter_mut().chain(&mut page.pending).for_each(|it| it.at_us += origin_us);
        for entry in &page.entries {
            clients.timelines.add(entry);
            clients.note_unreceived(entry);
        }
        clients.timelines.set_pending(&page.pending);
        self.note_outages();
        page.entries
    }

    /// Reports the nodes that have just stopped, frozen or thawed to the timelines.
    pub(super) fn note_outages(&mut self) {
        for node in self.cluster.last().iter().flat_map(|cluster| &cluster.nodes) {
            if node.state == State::Running {
                if self.clients.outages.remove(&node.id) == Some(State::Frozen) {
                    self.clients.timelines.add_thaw(self.written_us, node.id);
                }
            } else if self.clients.outages.insert(node.id, node.state).is_none() {
                self.clients.timelines.add_outage(self.written_us, node.id, verb(node.state));
                self.clients.has_had_outage = true;
            }
        }
        if self.clients.has_had_outage {
            self.note_leaders();
        }
    }

    /// Reports the leaders' high watermarks, and the outages that hold them, to the timelines.
    pub(super) fn note_leaders(&mut self) {
        let Clients { timelines, outages, .. } = &mut self.clients;
        let leaders = |(topic, index): &PartitionId| {
            let index = self.names.get(&TopicPartition::new(topic.as_str(), *index))?;
            let partition = &self.partitions[*index];
            let decided = partition.decided.last()?;
            let leader = decided.leader.filter(|node| !outages.contains_key(node))?;
            let log = partition.replicas.get(&leader)?.last()?;
            let outage = decided.isr.iter().find_map(|node| outages.get_key_value(node));
            let outage = outage.map(|(node, state)| format!("broker {node} {}", verb(*state)));
            Some(LeaderState::new(log.high_watermark, log.log_end, outage))
        };
        set_leaders(timelines, self.written_us, &leaders);
    }
}

fn verb(outage: State) -> &'static str {
    if outage == State::Frozen { "froze" } else { "stopped" }
}

/// The part of a client's Produce or Fetch request that an event reports.
fn request_of(event: &Event, info: Option<&RequestInfo>) -> Option<Request> {
    let (mut request, mut partition) = (Request::default(), Partition::default());
    let is_fetch = info.is_some_and(|info| info.fetch.is_some());
    let (api, error_code) = match event {
        Event::ProduceRefused { error_code, .. } => ("Produce", *error_code),
        Event::ProduceAnswered { base_offset, acks, error_code, .. } => {
            let from = offset(*base_offset);
            let end = info.and_then(|info| info.end_offset).map(protocol::Offset).map_or(0, offset);
            (partition.offset, partition.end_offset) = (Some(from), Some(end.max(from + 1)));
            (partition.applied, partition.record_count) =
                (true, (end - from).clamp(1, 1 << 20) as usize);
            request.acks = Some(*acks);
            ("Produce", *error_code)
        }
        Event::FetchServed { reader, fetch_offset, end_offset, .. } if reader.get() < 0 => {
            partition.offset = Some(offset(*fetch_offset));
            partition.end_offset = (end_offset > fetch_offset).then(|| offset(*end_offset));
            ("Fetch", 0)
        }
        Event::RequestRefused { requester, error_code, .. } if is_fetch && requester.get() < 0 => {
            ("Fetch", *error_code)
        }
        _ => return None,
    };
    let name = event.partition().filter(|name| !name.topic.starts_with("__"))?;
    (partition.topic, partition.partition) = (name.topic.to_string(), name.partition);
    partition.error = (error_code != 0).then(|| error_name(error_code).to_owned());
    request.errors.extend(partition.error.clone());
    request.applied = if partition.applied { Applied::Yes } else { Applied::No };
    request.latency_us = info.map_or(0, |info| info.waited_us);
    (request.api, request.partitions) = (api.to_owned(), vec![partition]);
    Some(request)
}
