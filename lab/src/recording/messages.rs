//! Records requests and responses, and the acknowledgements and consumer positions in them.
//!
//! The simulator reports each message as it is sent. Other sources have only the events that a
//! broker emits with a response, from which both messages are derived.

use std::sync::Arc;

use replication::trace::{Event, FetchInfo, RequestInfo};
use testkit::client::CLIENT_ID;

use super::events::{offset, sorted};
use super::partition::{MAX_MEMBERS, Write, member};
use super::snapshots::MAX_VALUE_CHARS;
use super::{PartitionIndex, Recording};
use crate::text::shortened;

/// How far back a message is looked for, to complete it or to insert it in order.
const MAX_SEARCH: usize = 20_000;
const MAX_CLIENT_NAME_CHARS: usize = 100;
/// How many of a message's records are shown for each partition.
pub(crate) const SHOWN_RECORDS: usize = 4;

/// A producer or consumer, as far as a broker can tell clients apart.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub(crate) struct Client {
    pub(crate) is_consumer: bool,
    pub(crate) name: Arc<str>,
    pub(crate) reads_committed: bool,
}

#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub(crate) enum Endpoint {
    Node(i32),
    Client(Client),
}

#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub(crate) enum Api {
    Produce,
    Fetch,
    AlterPartition,
    BrokerHeartbeat,
    /// Committed metadata, from a controller to a broker.
    Metadata,
    EndTxn,
    WriteTxnMarkers,
    JoinGroup,
    OffsetCommit,
}

/// What a message says about one partition. A source leaves out what it does not know.
#[derive(Clone, PartialEq, Debug)]
pub(crate) enum Part {
    ProduceRequest { acks: Option<i16>, records: Option<i64>, sequence: Option<i32> },
    ProduceResponse { error: i16, acks: Option<i16>, written: Option<(i64, i64)> },
    FetchRequest { offset: i64, last_epoch: Option<i32>, leader_epoch: Option<i32> },
    FetchResponse(Fetched),
    AlterPartition { isr: Vec<i32>, error: Option<i16> },
    JoinRequest,
    JoinResponse { error: i16, generation: i32 },
    OffsetCommit { offset: i64, generation: i32, error: Option<i16> },
}

#[derive(Clone, Copy, PartialEq, Debug, Default)]
pub(crate) struct Fetched {
    pub(crate) error: i16,
    /// The offsets of the returned records, with an exclusive end.
    pub(crate) records: Option<(i64, i64)>,
    pub(crate) high_watermark: Option<i64>,
    pub(crate) last_stable: Option<i64>,
    /// The diverging epoch and its end offset.
    pub(crate) diverging: Option<(i32, i64)>,
}

/// What a source knows about the records of a produce request.
#[derive(Clone, Debug)]
pub(crate) enum Produced {
    /// The first values, as they were sent.
    Values(Vec<Option<String>>),
    /// The offset at which the broker appended them.
    At(i64),
}

#[derive(Clone, Debug)]
pub(crate) struct Message {
    pub(crate) id: u64,
    pub(crate) from: Endpoint,
    pub(crate) to: Endpoint,
    pub(crate) api: Api,
    pub(crate) is_response: bool,
    /// Each part, and whether it is more than a repetition of the previous fetch.
    pub(crate) parts: Vec<(PartitionIndex, Part, bool)>,
    pub(crate) produced: Vec<(PartitionIndex, Produced)>,
    /// The parameters and outcome of a whole fetch.
    pub(crate) fetch: Option<FetchInfo>,
    /// How long the broker may delay the response to this request.
    pub(crate) max_wait_ms: Option<u64>,
    /// A failure of the whole request.
    pub(crate) failure: Option<&'static str>,
    pub(crate) sent_us: u64,
    pub(crate) is_held: bool,
    pub(crate) released_us: Option<u64>,
    /// When the fault that held it was removed without delivering it.
    pub(crate) discarded_us: Option<u64>,
    pub(crate) arrives_us: Option<u64>,
    /// When a request got its response, or was abandoned.
    pub(crate) ended_us: Option<u64>,
}

impl Client {
    pub(crate) fn producer(name: Option<&str>) -> Self {
        let name = shortened(name.unwrap_or(CLIENT_ID), MAX_CLIENT_NAME_CHARS).into();
        Self { is_consumer: false, name, reads_committed: false }
    }

    pub(crate) fn consumer(name: Option<&str>, reads_committed: bool) -> Self {
        Self { is_consumer: true, reads_committed, ..Self::producer(name) }
    }

    /// Whether this is the client behind the lab's own buttons.
    pub(crate) fn is_own(&self) -> bool {
        *self.name == *CLIENT_ID
    }
}

impl Endpoint {
    /// The sender of a fetch, whose `reader` is negative for a consumer.
    pub(crate) fn reader(reader: i32, name: Option<&str>, reads_committed: bool) -> Self {
        match reader {
            0.. => Self::Node(reader),
            _ => Self::Client(Client::consumer(name, reads_committed)),
        }
    }

    pub(crate) fn node(&self) -> Option<i32> {
        match self {
            Self::Node(node) => Some(*node),
            Self::Client(_) => None,
        }
    }
}

impl Produced {
    pub(crate) fn values(values: impl Iterator<Item = Option<String>>) -> Self {
        let short = values.map(|value| value.map(|value| shortened(&value, MAX_VALUE_CHARS)));
        Self::Values(short.take(SHOWN_RECORDS).collect())
    }
}

impl Message {
    pub(crate) fn request(from: Endpoint, to: Endpoint, api: Api, sent_us: u64) -> Self {
        Self {
            id: 0,
            from,
            to,
            api,
            is_response: false,
            parts: Vec::new(),
            produced: Vec::new(),
            fetch: None,
            max_wait_ms: None,
            failure: None,
            sent_us,
            is_held: false,
            released_us: None,
            discarded_us: None,
            arrives_us: None,
            ended_us: None,
        }
    }

    /// An empty response to this request.
    pub(crate) fn response(&self, sent_us: u64) -> Self {
        let reverse = Self::request(self.to.clone(), self.from.clone(), self.api, sent_us);
        Self { is_response: true, fetch: self.fetch, ..reverse }
    }

    pub(crate) fn part(&self, partition: PartitionIndex) -> Option<&Part> {
        self.parts.iter().find(|(index, ..)| *index == partition).map(|(_, part, _)| part)
    }

    /// Whether a viewer of `partition` should notice this message.
    pub(crate) fn is_major(&self, partition: Option<PartitionIndex>) -> bool {
        match self.api {
            Api::BrokerHeartbeat => false,
            Api::Metadata | Api::EndTxn | Api::WriteTxnMarkers => true,
            _ => self.parts.iter().any(|(index, _, is_new)| *is_new && Some(*index) == partition),
        }
    }

    /// When it is on its way, if it ever is.
    pub(crate) fn flight_us(&self) -> Option<(u64, u64)> {
        Some((self.released_us.unwrap_or(self.sent_us), self.arrives_us?))
    }

    /// Its share of a recording's memory, in state versions.
    pub(super) fn weight(&self) -> usize {
        1 + self.parts.len() / 3 + self.produced.len()
    }
}

impl Recording {
    /// Records a message and returns its id.
    pub(crate) fn message(&mut self, mut message: Message) -> u64 {
        let at_us = self.input(message.sent_us);
        message.id = self.next_message;
        self.next_message += 1;
        self.inputs += message.parts.len();
        let (id, mut parts) = (message.id, std::mem::take(&mut message.parts));
        for (index, part, is_new) in &mut parts {
            self.partitions[*index].last_input_us = at_us;
            *is_new = self.is_new(*index, &message, part);
            self.apply_to_client(at_us, *index, &message, part);
        }
        message.parts = parts;
        let is_major = message.is_major(None) || message.parts.iter().any(|(.., is_new)| *is_new);
        self.majors += u64::from(is_major);
        let earliest =
            self.messages.len().checked_sub(MAX_SEARCH).map(|index| &self.messages[index]);
        message.sent_us = message.sent_us.max(earliest.map_or(0, |known| known.sent_us));
        let index = self.messages.partition_point(|known| known.sent_us <= message.sent_us);
        self.messages.insert(index, message);
        id
    }

    pub(crate) fn message_mut(&mut self, id: u64) -> Option<&mut Message> {
        self.messages.iter_mut().rev().take(MAX_SEARCH).find(|message| message.id == id)
    }

    fn is_new(&mut self, index: PartitionIndex, message: &Message, part: &Part) -> bool {
        let (reader, broker) = match message.is_response {
            true => (&message.to, &message.from),
            false => (&message.from, &message.to),
        };
        let is_click = matches!(reader, Endpoint::Client(client) if client.is_own());
        if message.api != Api::Fetch || is_click {
            return true;
        }
        let last = &mut self.partitions[index].last_fetches;
        if last.len() > 4 * MAX_MEMBERS {
            last.clear();
        }
        let now = (broker.clone(), part.clone());
        last.insert((reader.clone(), message.is_response), now.clone()) != Some(now)
    }

    pub(crate) fn apply_to_client(
        &mut self,
        at_us: u64,
        index: PartitionIndex,
        message: &Message,
        part: &Part,
    ) {
        let (client, node) = match (&message.from, &message.to) {
            (Endpoint::Client(client), Endpoint::Node(node))
            | (Endpoint::Node(node), Endpoint::Client(client)) => (client, *node),
            _ => return,
        };
        let history = &mut self.partitions[index];
        if let Part::ProduceResponse { error: 0, acks, written: Some((from, end)) } = *part {
            history.add_write(node, Write { at_us, from, end, is_acknowledged: acks != Some(0) });
        }
        self.clients.make_room(history, client, at_us);
        let Some(known) = member(&mut history.clients, client.clone(), at_us) else { return };
        known.update(at_us, |state| {
            state.node = Some(node);
            match part {
                Part::FetchRequest { offset, .. } => state.position = Some(*offset),
                Part::JoinRequest => state.position = None,
                Part::FetchResponse(Fetched { records: Some((_, end)), .. }) => {
                    state.position = Some(*end);
                }
                _ => {}
            }
            if message.is_response {
                state.response = Some(part.clone());
            }
        });
    }

    /// Records the request and the response that an event reports.
    pub(super) fn derive_messages(
        &mut self,
        at_us: u64,
        node: i32,
        index: PartitionIndex,
        event: &Event,
        info: Option<&RequestInfo>,
    ) {
        let Some((from, api, request_part, response_part)) = exchange(event, info) else { return };
        let arrived_us = at_us.saturating_sub(info.map_or(0, |info| info.waited_us));
        let mut request = Message::request(from, Endpoint::Node(node), api, arrived_us);
        request.fetch = info.and_then(|info| info.fetch);
        (request.arrives_us, request.ended_us) = (Some(arrived_us), Some(at_us));
        let waited_ms = (at_us - arrived_us).div_ceil(1000);
        let allowed_ms = request.fetch.map_or(0, |fetch| fetch.max_wait_ms.max(0) as u64);
        request.max_wait_ms = Some(allowed_ms.max(waited_ms));
        let mut response = request.response(at_us);
        response.arrives_us = Some(at_us);
        if let Part::ProduceResponse { written: Some((from, _)), .. } = response_part {
            request.produced.push((index, Produced::At(from)));
        }
        // An idle fetch stands for all partitions of its session.
        let is_idle = request.fetch.is_some_and(|fetch| fetch.returned_partitions == 0);
        if !is_idle || request.from.node().is_none() {
            request.parts.extend(request_part.map(|part| (index, part, true)));
            response.parts.push((index, response_part, true));
        }
        self.message(request);
        self.message(response);
    }
}

/// The sender, API, request and response behind an event.
fn exchange(
    event: &Event,
    info: Option<&RequestInfo>,
) -> Option<(Endpoint, Api, Option<Part>, Part)> {
    let name = info.and_then(|info| info.client_id.as_deref());
    let fetch = info.and_then(|info| info.fetch);
    let reader = |id: i32| Endpoint::reader(id, name, fetch.is_some_and(|it| it.read_committed));
    let produce = |acks, error, written: Option<(i64, i64)>| {
        let records = written.map(|(from, end)| end - from);
        let request_part = Part::ProduceRequest { acks, records, sequence: None };
        let response_part = Part::ProduceResponse { error, acks, written };
        (Endpoint::Client(Client::producer(name)), Api::Produce, Some(request_part), response_part)
    };
    let fetch_at =
        |offset, last_epoch| Some(Part::FetchRequest { offset, last_epoch, leader_epoch: None });
    Some(match event {
        Event::ProduceRefused { error_code, .. } => produce(None, *error_code, None),
        Event::ProduceAnswered { base_offset, acks, error_code, .. } => {
            let from = offset(*base_offset);
            let end = info
                .and_then(|info| info.end_offset)
                .map_or(0, |end| offset(protocol::Offset(end)));
            produce(Some(*acks), *error_code, Some((from, end.max(from + 1))))
        }
        Event::FetchServed { reader: id, fetch_offset, end_offset, high_watermark, .. } => {
            let (from, end) = (offset(*fetch_offset), offset(*end_offset));
            let fetched = Fetched {
                records: (end > from).then_some((from, end)),
                high_watermark: Some(high_watermark.get()),
                ..Fetched::default()
            };
            (reader(id.get()), Api::Fetch, fetch_at(from, None), Part::FetchResponse(fetched))
        }
        Event::FetchDiverged {
            reader: id,
            fetch_offset,
            last_fetched_epoch,
            epoch,
            end_offset,
            ..
        } => {
            let request_part = fetch_at(offset(*fetch_offset), Some(last_fetched_epoch.get()));
            let fetched =
                Fetched { diverging: Some((epoch.get(), end_offset.get())), ..Fetched::default() };
            (reader(id.get()), Api::Fetch, request_part, Part::FetchResponse(fetched))
        }
        Event::RequestRefused { requester, error_code, .. } if fetch.is_some() => {
            let fetched = Fetched { error: *error_code, ..Fetched::default() };
            (reader(requester.get()), Api::Fetch, None, Part::FetchResponse(fetched))
        }
        Event::AlterPartitionAnswered { sender, proposed, error_code, .. } => {
            let part = |error| Part::AlterPartition { isr: sorted(proposed), error };
            (
                Endpoint::Node(sender.get()),
                Api::AlterPartition,
                Some(part(None)),
                part(Some(*error_code)),
            )
        }
        _ => return None,
    })
}
